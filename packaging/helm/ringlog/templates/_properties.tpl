{{/* The settings that all pods share. They do not depend on the number of replicas, so that scaling restarts no pod. */}}
{{- define "ringlog.managedProperties" -}}
{{- $protocol := include "ringlog.protocol" . }}
{{- $voters := list }}
{{- range until (int .Values.controllers) }}
  {{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . (include "ringlog.name" $) . (include "ringlog.podDomain" $)) }}
{{- end -}}
log.dirs=/var/lib/ringlog/data
controller.quorum.voters={{ join "," $voters }}
controller.listener.names=CONTROLLER
inter.broker.listener.name=INTERNAL
listener.security.protocol.map=CLIENT:{{ $protocol }},INTERNAL:{{ $protocol }},CONTROLLER:{{ $protocol }},EXTERNAL:{{ $protocol }}
metrics.listener=:9404
{{- if include "ringlog.hasRemoteConsole" . }}
admin.listener={{ if .Values.tls.secretName }}https://{{ end }}:9644
{{- end }}
{{- if include "ringlog.hasRegistry" . }}
schema.registry.listener={{ if .Values.tls.secretName }}https://{{ end }}:8081
{{- end }}

{{- if .Values.tls.secretName }}
{{- if .Values.tls.combinedPem }}
ssl.keystore.location=/mnt/tls/{{ .Values.tls.combinedPem }}
{{- else }}
config.providers=dir
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.dir.param.allowed.paths=/mnt/tls
ssl.keystore.key=${dir:/mnt/tls:tls.key}
ssl.keystore.certificate.chain=${dir:/mnt/tls:tls.crt}
{{- end }}
ssl.truststore.location=/mnt/tls/ca.crt
listener.name.client.ssl.client.auth={{ .Values.tls.clientAuth }}
listener.name.external.ssl.client.auth={{ .Values.tls.clientAuth }}
listener.name.internal.ssl.client.auth=required
listener.name.controller.ssl.client.auth=required
{{- end }}

{{- if .Values.tieredStorage.url }}
remote.log.storage.url={{ .Values.tieredStorage.url }}
{{- with .Values.tieredStorage.endpoint }}
remote.log.storage.endpoint={{ . }}
{{- end }}
{{- with .Values.tieredStorage.region }}
remote.log.storage.region={{ . }}
{{- end }}
{{- if ne .Values.tieredStorage.credentials "static" }}
remote.log.storage.credentials={{ .Values.tieredStorage.credentials }}
{{- end }}
{{- if include "ringlog.hasBucketKeyFile" . }}
remote.log.storage.credentials.file=/mnt/bucket/credentials.json
{{- end }}
{{- if (.Values.backup).enabled }}
remote.log.backup.enable=true
{{- else if not (hasKey (default dict .Values.config) "remote.log.backup.enable") }}
remote.log.backup.enable=false
{{- end }}
{{- end }}

{{- with (.Values.zones).subnets }}
{{- $pairs := list }}
{{- range $zone, $subnets := . }}
  {{- range $subnets }}
    {{- $pairs = append $pairs (printf "%s=%s" $zone .) }}
  {{- end }}
{{- end }}
client.rack.subnets={{ join "," $pairs }}
{{- end }}
{{- with (.Values.zones).windowMs }}
replication.bucket.window.ms={{ int . }}
{{- end }}

{{- if .Values.sasl.secretName }}
sasl.enabled.mechanisms=SCRAM-SHA-512
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512
sasl.mechanism.controller.protocol=SCRAM-SHA-512
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ringlog-node{{ range .Values.sasl.superUsers }};User:{{ . }}{{ end }}
{{- end }}

{{- if (.Values.kerberos).secretName }}
{{- /* A principal must not become a SCRAM super user. A rule that leaves the realm in the name refuses it. */}}
{{- $names := list "ringlog-node" }}
{{- range .Values.sasl.superUsers }}
  {{- if has . $.Values.sasl.users }}
    {{- $names = append $names (regexReplaceAll "[^A-Za-z0-9_-]" . ".") }}
  {{- end }}
{{- end }}
{{- $pattern := printf "%s@.*" (join "@.*|" $names) }}
{{- $own := get (default dict .Values.config) "sasl.kerberos.principal.to.local.rules" | default "DEFAULT" }}
{{- $rules := printf "RULE:[1:$1@$0](%s),RULE:[2:$1@$0](%s),%s" $pattern $pattern $own }}
{{- range list "client" "external" }}
listener.name.{{ . }}.sasl.enabled.mechanisms=SCRAM-SHA-512,GSSAPI
listener.name.{{ . }}.sasl.kerberos.principal.to.local.rules={{ $rules | replace "\\" "\\\\" | replace "\n" "\\n" }}
listener.name.{{ . }}.gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="/mnt/kerberos/keytab" principal="*";
{{- end }}
{{- end }}
{{- end }}

{{- define "ringlog.properties" -}}
{{- $managed := include "ringlog.managedProperties" . }}
{{- $perPod := list "node.id" "broker.id" "process.roles" "listeners" "advertised.listeners" }}
{{- $defaults := dict "default.replication.factor" (min 3 .Values.controllers) "min.insync.replicas" (min 2 .Values.controllers) }}
{{- $managed }}
{{- range $key, $value := mergeOverwrite $defaults .Values.config }}
  {{- if or (has $key $perPod) (contains (printf "\n%s=" $key) (printf "\n%s" $managed)) }}
    {{- fail (printf "config: the chart sets %s itself; remove it" $key) }}
  {{- end }}
  {{- /* Without toJson, a large number would get an exponent. */}}
{{ $key }}={{ if kindIs "string" $value }}{{ $value | replace "\\" "\\\\" | replace "\n" "\\n" }}{{ else }}{{ toJson $value }}{{ end }}
{{- end }}
{{- end }}
