{{- include "rlserver.checks" . }}
{{- $name := include "rlserver.name" . }}
{{- $maxMemory := int .Values.maxMemoryMiB }}
{{- $limit := printf "%dMi" (add (div (mul $maxMemory 5) 4) 48 .Values.memoryReserveMiB) }}
{{- $memory := dict "limits" (dict "memory" $limit) "requests" (dict "memory" $limit) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "rlserver.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-headless
  # The first pod cannot become ready before the others have started.
  podManagementPolicy: Parallel
  # In a rolling update, this lets a restarted node get its slots back before the next one stops.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "rlserver.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "rlserver.selector" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "rlserver.pod" . | nindent 6 }}
      # The last 15 seconds are for saving the buckets and leaving the cluster.
      terminationGracePeriodSeconds: {{ add .Values.shutdownDelaySeconds .Values.drainTimeoutSeconds 15 }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "rlserver.selector" . | nindent 20 }}
        {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "rlserver.selector" . | nindent 14 }}
        {{- end }}
      containers:
        - name: rlserver
          {{- include "rlserver.container" . | nindent 10 }}
          {{- with .Values.settings }}
          args:
            {{- range $flag, $value := . }}
            - {{ printf "--%s=%s" $flag (include "rlserver.text" $value) | quote }}
            {{- end }}
          {{- end }}
          envFrom:
            - configMapRef: {name: {{ $name }}-peers}
          # The image sets the listen addresses and the data directory.
          env:
            - name: RLSERVER_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: RLSERVER_ANNOUNCE_ADDR
              value: $(RLSERVER_NODE_NAME).{{ include "rlserver.podDomain" . }}:7379
            - name: RLSERVER_ANNOUNCE_BUS_ADDR
              value: $(RLSERVER_NODE_NAME).{{ include "rlserver.podDomain" . }}:17379
            {{- with .Values.failureZoneLabel }}
            - name: RLSERVER_FAILURE_ZONE
              valueFrom: {fieldRef: {fieldPath: {{ printf "metadata.labels['%s']" . | quote }}}}
            {{- end }}
            - {name: RLSERVER_AUTO_REPLACE, value: "true"}
            - {name: RLSERVER_AUTO_REMOVE, value: {{ quote .Values.autoRemove }}}
            - {name: RLSERVER_MAX_MEMORY, value: {{ $maxMemory }}mb}
            - {name: RLSERVER_SHUTDOWN_DELAY, value: {{ int .Values.shutdownDelaySeconds }}s}
            - {name: RLSERVER_DRAIN_TIMEOUT, value: {{ int .Values.drainTimeoutSeconds }}s}
            - {name: RLSERVER_PASSWORD_FILE, value: /etc/rlserver/secrets/password}
            - {name: RLSERVER_ADMIN_PASSWORD_FILE, value: /etc/rlserver/secrets/admin-password}
            - {name: RLSERVER_CLUSTER_SECRET_FILE, value: /etc/rlserver/secrets/cluster-secret}
            - {name: RLSERVER_GATEWAY_SECRET_FILE, value: /etc/rlserver/secrets/gateway-secret}
            - {name: RLSERVER_ADMIN_HOST, value: {{ include "rlserver.adminHost" . }}}
            - {name: RLSERVER_ADMIN_TLS, value: "true"}
            - {name: RLSERVER_TLS_CERT, value: /etc/rlserver/tls/tls.crt}
            - {name: RLSERVER_TLS_KEY, value: /etc/rlserver/tls/tls.key}
          ports:
            - {name: resp, containerPort: 7379}
            - {name: admin, containerPort: 8379}
            - {name: http, containerPort: 9379}
            - {name: grpc, containerPort: 10379}
            - {name: bus, containerPort: 17379}
          # This is not /readyz, because a restart does not help a node that waits for other nodes.
          startupProbe:
            {{- include "rlserver.probe" "/healthz" | nindent 12 }}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            {{- include "rlserver.probe" "/healthz" | nindent 12 }}
            periodSeconds: 10
          readinessProbe:
            {{- include "rlserver.probe" "/readyz" | nindent 12 }}
            periodSeconds: 2
          resources: {{- mergeOverwrite $memory (.Values.resources | default dict) | toYaml | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /etc/rlserver/secrets, readOnly: true}
            - {name: tls, mountPath: /etc/rlserver/tls, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: {{ include "rlserver.secret" . | quote }}, defaultMode: 0440}
        - name: tls
          secret: {secretName: {{ include "rlserver.tlsSecret" . | quote }}, defaultMode: 0440}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.persistence.size }}
