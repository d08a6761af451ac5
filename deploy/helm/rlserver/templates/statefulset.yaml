{{- include "rlserver.checks" . }}
{{- $name := include "rlserver.name" . }}
{{- $maxMemory := int .Values.maxMemoryMiB }}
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
    metadata: {{- include "rlserver.serverMetadata" (list . "rlserver.selector") | nindent 6 }}
    spec:
      {{- include "rlserver.pod" . | nindent 6 }}
      {{- include "rlserver.gracePeriod" . | nindent 6 }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        {{- include "rlserver.antiAffinity" (include "rlserver.selector" .) | nindent 8 }}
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
          {{- include "rlserver.server" (list . .Values.settings $maxMemory) | nindent 10 }}
          envFrom:
            - configMapRef: {name: {{ $name }}-peers}
          env:
            {{- include "rlserver.serverEnv" . | nindent 12 }}
            - {name: RLSERVER_BUS_ADDR, value: ":17379"}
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
            - {name: RLSERVER_CLUSTER_SECRET_FILE, value: /etc/rlserver/secrets/cluster-secret}
          ports:
            {{- include "rlserver.serverPorts" . | nindent 12 }}
            - {name: bus, containerPort: 17379}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- include "rlserver.serverMounts" . | nindent 12 }}
      volumes:
        - name: secrets
          secret: {secretName: {{ include "rlserver.secret" . | quote }}, defaultMode: 0440}
        {{- include "rlserver.serverVolumes" . | nindent 8 }}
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
