{{- $name := include "ringlog.name" . }}
{{- include "ringlog.validateUpgrade" . }}
{{- $selector := dict "matchLabels" (include "ringlog.selector" . | fromYaml) | toJson -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "ringlog.metadata" . | nindent 2 }}
  annotations:
    ringlog/topology: {{ include "ringlog.topology" . | quote }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ .Values.replicas }}
  # No pod is ready without a quorum. Updates replace one pod at a time, but may not wait for an unready pod with a lower ordinal.
  podManagementPolicy: Parallel
  updateStrategy: {type: {{ .Values.updateStrategy }}}
  selector: {{ $selector }}
  template:
    metadata:
      labels:
        {{- include "ringlog.selector" . | nindent 8 }}
        {{- if and (eq .Values.tieredStorage.credentials "web-identity") (hasPrefix "az://" .Values.tieredStorage.url) }}
        azure.workload.identity/use: "true"
        {{- end }}
      annotations:
        checksum/config: {{ print (include "ringlog.properties" .) (.Files.Get "scripts/start") | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- with include "ringlog.serviceAccountName" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The preStop hook, and then the shutdown itself.
      terminationGracePeriodSeconds: {{ add .Values.safeToStopSeconds 120 }}
      securityContext: {{ toJson .Values.podSecurityContext }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      priorityClassName: {{ quote .Values.priorityClassName }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {{ $selector }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {{ $selector }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          # Nodes in rack.byNode may have no zone label.
          whenUnsatisfiable: {{ if and .Values.rack.enabled (not .Values.rack.byNode) }}DoNotSchedule{{ else }}ScheduleAnyway{{ end }}
          labelSelector: {{ $selector }}
      containers:
        - name: ringlog
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/etc/ringlog/start]
          env:
            {{- include "ringlog.environment" . | nindent 12 }}
          ports:
            - {name: client, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: internal, containerPort: 9094}
            - {name: external, containerPort: 9095}
            - {name: metrics, containerPort: 9404}
            - {name: console, containerPort: 9644}
            {{- if include "ringlog.hasRegistry" . }}
            - {name: registry, containerPort: 8081}
            {{- end }}
          # It succeeds during log recovery, so there is no startup probe.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 10
            failureThreshold: 6
          # Rolling updates and the disruption budget wait until a restarted pod is back in its ISRs.
          readinessProbe:
            httpGet: {path: /readyz/in-sync, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- if and (gt (int .Values.controllers) 1) (gt (int .Values.safeToStopSeconds) 0) }}
          lifecycle:
            preStop:
              exec:
                command: [/etc/ringlog/pre-stop, {{ int .Values.safeToStopSeconds | quote }}]
          {{- end }}
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/ringlog}
            - {name: config, mountPath: /etc/ringlog, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /mnt/tls, readOnly: true}
            {{- end }}
            {{- if .Values.sasl.secretName }}
            - {name: sasl, mountPath: /mnt/sasl, readOnly: true}
            {{- end }}
            {{- if include "ringlog.hasBucketKeyFile" . }}
            - {name: bucket, mountPath: /mnt/bucket, readOnly: true}
            {{- end }}
      volumes:
        - {name: config, configMap: {name: {{ $name }}, defaultMode: 0555}}
        - {name: tmp, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
        {{- with .Values.tls.secretName }}
        - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- with .Values.sasl.secretName }}
        - {name: sasl, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- if include "ringlog.hasBucketKeyFile" . }}
        - {name: bucket, secret: {secretName: {{ quote .Values.tieredStorage.secretName }}, defaultMode: 0440}}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.storage.size }}
