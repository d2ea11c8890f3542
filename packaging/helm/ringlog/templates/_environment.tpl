{{/* The variables of the broker, and of the scripts beside this directory. */}}
{{- define "ringlog.environment" -}}
- {name: CLUSTER_ID, value: {{ include "ringlog.clusterId" . | quote }}}
- {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: POD_DOMAIN, value: {{ include "ringlog.podDomain" . }}}
- {name: CONTROLLERS, value: {{ quote .Values.controllers }}}
- {name: SECURITY_PROTOCOL, value: {{ include "ringlog.protocol" . }}}

{{- if .Values.rack.enabled }}
- {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
- {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
{{- end }}

{{- if .Values.external.enabled }}
{{- if .Values.external.host }}
- {name: EXTERNAL_HOST, value: {{ quote .Values.external.host }}}
{{- else }}
- {name: EXTERNAL_HOST, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
{{- end }}
{{- if eq .Values.external.type "NodePort" }}
- {name: FIRST_NODE_PORT, value: {{ quote .Values.external.firstNodePort }}}
{{- end }}
{{- end }}

{{- if .Values.sasl.secretName }}
- {name: KAFKA_CLIENT_USERS, value: {{ join "," .Values.sasl.users | quote }}}
- {name: KAFKA_CLIENT_PASSWORDS_FILE, value: /mnt/sasl/client-passwords}
- {name: KAFKA_INTER_BROKER_USER, value: ringlog-node}
- {name: KAFKA_INTER_BROKER_PASSWORD_FILE, value: /mnt/sasl/node-password}
- {name: KAFKA_CONTROLLER_USER, value: ringlog-node}
- {name: KAFKA_CONTROLLER_PASSWORD_FILE, value: /mnt/sasl/node-password}
{{- end }}

{{- if (.Values.kerberos).secretName }}
- {name: KRB5_CONFIG, value: /mnt/kerberos/krb5.conf}
# The root file system is read-only. This replay cache is used only while the volume is full.
- {name: KRB5RCACHEDIR, value: /tmp}
{{- end }}

{{- if and .Values.tieredStorage.secretName (not (include "ringlog.hasBucketKeyFile" .)) }}
{{- $secret := quote .Values.tieredStorage.secretName }}
- {name: KAFKA_REMOTE_LOG_STORAGE_ACCESS_KEY_ID, valueFrom: {secretKeyRef: {name: {{ $secret }}, key: access-key-id}}}
- {name: KAFKA_REMOTE_LOG_STORAGE_SECRET_ACCESS_KEY, valueFrom: {secretKeyRef: {name: {{ $secret }}, key: secret-access-key}}}
{{- end }}

{{- with (.Values.backup).secretName }}
- {name: KAFKA_REMOTE_LOG_BACKUP_PASSWORD, valueFrom: {secretKeyRef: {name: {{ quote . }}, key: password}}}
{{- end }}

{{- with .Values.console.tokenSecretName }}
- {name: KAFKA_ADMIN_TOKEN, valueFrom: {secretKeyRef: {name: {{ quote . }}, key: token}}}
{{- end }}

{{- with .Values.extraEnv }}
{{- $secrets := list }}
{{- range . }}{{ if (.valueFrom).secretKeyRef }}{{ $secrets = append $secrets .name }}{{ end }}{{ end }}
{{- with $secrets }}
- {name: SECRET_VARIABLES, value: {{ join " " . | quote }}}
{{- end }}
{{ toYaml . }}
{{- end }}
{{- end }}
