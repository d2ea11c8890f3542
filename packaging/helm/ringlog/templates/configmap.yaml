{{- include "ringlog.validate" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ringlog.name" . }}
  {{- include "ringlog.metadata" . | nindent 2 }}
data:
  server.properties: |
    {{- include "ringlog.properties" . | nindent 4 }}
  racks: |
    {{- range $node, $rack := .Values.rack.byNode }}
    {{ $node }} {{ $rack }}
    {{- end }}
  {{- (.Files.Glob "scripts/*").AsConfig | nindent 2 }}
