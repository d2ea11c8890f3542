{{- $name := include "ringlog.name" . }}
{{- include "ringlog.validateUpgrade" . }}
{{- $scripts := list "admin" "launch" "pre-stop" "start" "started" }}
{{- $selector := dict "matchLabels" (include "ringlog.selector" . | fromYaml) | toJson -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "ringlog.metadata" . | nindent 2 }}
  annotations:
    ringlog/topology: {{ include "ringlog.topology" . | quote }}
    ringlog/skip-upgrade-checks: {{ .Values.skipUpgradeChecks | default false | quote }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ .Values.replicas }}
  # No pod is ready without a quorum. Updates replace one pod at a time, but may not wait for an unready pod with a lower ordinal.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ .Values.updateStrategy }}
    {{- if and (eq .Values.updateStrategy "RollingUpdate") (include "ringlog.stalls" .) }}
    # Without this, a deleted pod returns with its old revision until the update reaches it.
    rollingUpdate: {partition: 0}
    {{- end }}
  selector: {{ $selector }}
  template:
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
      {{- with .Values.initContainers }}
      initContainers:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: ringlog
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/etc/ringlog/launch]
          # `kubectl describe pod` then shows why a start has failed.
          terminationMessagePolicy: FallbackToLogsOnError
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
          # Neither a long log recovery nor a fallback to the previous settings may end in a restart.
          startupProbe:
            exec:
              command: [/etc/ringlog/started]
            periodSeconds: 5
            timeoutSeconds: 30
            failureThreshold: 1000000000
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
            {{- if (.Values.kerberos).secretName }}
            - {name: kerberos, mountPath: /mnt/kerberos, readOnly: true}
            {{- end }}
            {{- if include "ringlog.hasBucketKeyFile" . }}
            - {name: bucket, mountPath: /mnt/bucket, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        # The settings and scripts come from the pod's own annotations, so it keeps them until the update replaces it.
        - name: config
          projected:
            defaultMode: 0555
            sources:
              - downwardAPI:
                  items:
                    {{- range append $scripts "server.properties" }}
                    - {path: {{ . }}, fieldRef: {apiVersion: v1, fieldPath: "metadata.annotations['ringlog/{{ . }}']"}}
                    {{- end }}
              - configMap: {name: {{ $name }}, items: [{key: racks, path: racks}]}
        - {name: tmp, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
        {{- with .Values.tls.secretName }}
        - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- with .Values.sasl.secretName }}
        - {name: sasl, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- with (.Values.kerberos).secretName }}
        - {name: kerberos, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- if include "ringlog.hasBucketKeyFile" . }}
        - {name: bucket, secret: {secretName: {{ quote .Values.tieredStorage.secretName }}, defaultMode: 0440}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    metadata:
      labels:
        {{- $labels := merge (include "ringlog.selector" . | fromYaml) (.Values.podLabels | default dict) (.Values.commonLabels | default dict) }}
        {{- if and (eq .Values.tieredStorage.credentials "web-identity") (hasPrefix "az://" .Values.tieredStorage.url) }}
        {{- $_ := set $labels "azure.workload.identity/use" "true" }}
        {{- end }}
        {{- toYaml $labels | nindent 8 }}
      annotations:
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- range $scripts }}
        ringlog/{{ . }}: |
          {{- $.Files.Get (print "scripts/" .) | trim | nindent 10 }}
        {{- end }}
        ringlog/server.properties: |
          {{- include "ringlog.properties" . | nindent 10 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.storage.size }}
