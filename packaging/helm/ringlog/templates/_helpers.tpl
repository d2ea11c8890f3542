{{/*
`helm upgrade --reuse-values` keeps the defaults of the older chart, so every template must work without the values that were added later.
*/}}

{{/* Short enough for the suffixes of pods and Services. */}}
{{- define "ringlog.name" -}}
{{ contains "ringlog" .Release.Name | ternary .Release.Name (printf "%s-ringlog" .Release.Name) | trunc 48 | trimSuffix "-" }}
{{- end }}

{{- define "ringlog.podDomain" -}}
{{ include "ringlog.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "ringlog.selector" -}}
app.kubernetes.io/name: ringlog
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "ringlog.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "ringlog.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  {{- with .Values.commonLabels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- define "ringlog.protocol" -}}
{{ if .Values.sasl.secretName }}SASL_{{ end }}{{ if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* Not empty if the console authenticates its users, and so may listen beyond the pod. It has no client certificate to present. */}}
{{- define "ringlog.hasRemoteConsole" -}}
{{ if or .Values.console.tokenSecretName (and .Values.sasl.secretName .Values.tls.secretName (ne .Values.tls.clientAuth "required")) }}true{{ end }}
{{- end }}

{{/* Not empty if the registry is on. */}}
{{- define "ringlog.hasRegistry" -}}
{{ if (.Values.schemaRegistry).enabled }}true{{ end }}
{{- end }}

{{/* Empty for the namespace's default account. */}}
{{- define "ringlog.serviceAccountName" -}}
{{ .Values.serviceAccount.name | default (ternary (include "ringlog.name" .) "" .Values.serviceAccount.create) }}
{{- end }}

{{/* Not empty if the bucket's Secret has a key file, which is mounted, instead of keys, which become variables. */}}
{{- define "ringlog.hasBucketKeyFile" -}}
{{ if and .Values.tieredStorage.secretName (hasPrefix "gs://" .Values.tieredStorage.url) }}true{{ end }}
{{- end }}

{{/* A restored cluster has an id of its own, which must outlast an upgrade that omits the value. */}}
{{- define "ringlog.clusterId" -}}
{{- $hash := printf "%s/%s" .Release.Namespace .Release.Name | sha256sum | trunc 21 | printf "%sA" }}
{{- .Values.clusterId | default (include "ringlog.knownClusterId" .) | default $hash }}
{{- end }}

{{/* What values.schema.json cannot express. */}}
{{- define "ringlog.validate" -}}
{{- with .Values }}
  {{- $authenticates := or .sasl.secretName (eq .tls.clientAuth "required") }}
  {{- if lt (int .replicas) (int .controllers) }}
    {{- fail "replicas must be at least controllers; for a single node, set both to 1" }}
  {{- else if and (eq (int .controllers) 1) (gt (int .replicas) 1) }}
    {{- fail "several replicas need at least 3 controllers" }}
  {{- else if and (not .tls.secretName) (or .tls.combinedPem (ne .tls.clientAuth "none")) }}
    {{- fail "tls.clientAuth and tls.combinedPem need tls.secretName" }}
  {{- else if and .console.tokenSecretName $authenticates }}
    {{- fail "console.tokenSecretName is for clusters without SASL or mTLS; with SASL, users log in with their passwords" }}
  {{- else if and (include "ringlog.hasRegistry" $) .sasl.secretName (not .tls.secretName) }}
    {{- fail "with SASL, schemaRegistry.enabled needs tls.secretName, because its clients send their passwords" }}
  {{- else if and (.kerberos).secretName (not .sasl.secretName) }}
    {{- fail "kerberos.secretName needs sasl.secretName, because the nodes authenticate to each other with SCRAM" }}
  {{- else if and (.kerberos).secretName (not .tls.secretName) }}
    {{- fail "kerberos.secretName needs tls.secretName, because a recorded login could be replayed against another pod" }}
  {{- else if has "ringlog-node" .sasl.users }}
    {{- fail "sasl.users: ringlog-node is reserved for the nodes" }}
  {{- else if and .rack.byNode (not .rack.enabled) }}
    {{- fail "rack.byNode needs rack.enabled" }}
  {{- else if and (or (.zones).subnets (.zones).windowMs) (not (and .rack.enabled .tieredStorage.url)) }}
    {{- fail "zones.subnets and zones.windowMs need rack.enabled and tieredStorage.url" }}
  {{- else if and .external.enabled (not $authenticates) (not .external.allowUnauthenticated) }}
    {{- fail "the external listener would be open to anyone; set sasl.secretName, tls.clientAuth=required or external.allowUnauthenticated" }}
  {{- else if and .external.enabled (eq .external.type "LoadBalancer") (not (contains "{id}" .external.host)) }}
    {{- fail "external.type=LoadBalancer needs an external.host with {id}, such as kafka-{id}.example.com" }}
  {{- else if and (not .tieredStorage.url) (or .tieredStorage.endpoint .tieredStorage.region .tieredStorage.secretName (ne .tieredStorage.credentials "static")) }}
    {{- fail "the other values of tieredStorage need tieredStorage.url" }}
  {{- else if and (hasPrefix "file://" .tieredStorage.url) (gt (int .replicas) 1) }}
    {{- fail "pods share no directory, so a file:// bucket is for a single pod only" }}
  {{- else if and .tieredStorage.secretName (ne .tieredStorage.credentials "static") }}
    {{- fail "tieredStorage.secretName is for tieredStorage.credentials=static" }}
  {{- else if and (eq .tieredStorage.credentials "web-identity") (not .serviceAccount.create) (not .serviceAccount.name) }}
    {{- fail "tieredStorage.credentials=web-identity needs serviceAccount.create or serviceAccount.name" }}
  {{- else if and .serviceAccount.annotations (not .serviceAccount.create) }}
    {{- fail "serviceAccount.annotations needs serviceAccount.create" }}
  {{- else if and (.backup).enabled (not (and .tieredStorage.url .backup.secretName)) }}
    {{- fail "backup.enabled needs tieredStorage.url for the bucket, and backup.secretName for the password" }}
  {{- end }}

  {{- range $label := list "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/managed-by" }}
    {{- if or (hasKey ($.Values.commonLabels | default dict) $label) (hasKey ($.Values.podLabels | default dict) $label) }}
      {{- fail (printf "the chart sets the label %s itself; remove it from commonLabels and podLabels" $label) }}
    {{- end }}
  {{- end }}

  {{- /* An id cannot stay in the list while its pod returns, so each scale-down needs a new consent. */}}
  {{- range .decommissioned }}
    {{- if lt (int .) (int $.Values.replicas) }}
      {{- fail (printf "decommissioned lists node %d, which replicas=%d includes. To add the node again, clear the list with --set-json 'decommissioned=[]', and run `cluster recommission %d` once its pod is ready" (int .) (int $.Values.replicas) (int .)) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
