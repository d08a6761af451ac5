{{- if (.Values.gateways).replicas }}
{{- $name := printf "%s-gateway" (include "rlserver.name" .) }}
{{- $selector := include "rlserver.gatewaySelector" . }}
{{- $maxMemory := int (.Values.gateways.maxMemoryMiB | default 64) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "rlserver.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.gateways.replicas }}
  strategy:
    rollingUpdate: {maxUnavailable: 0}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata: {{- include "rlserver.serverMetadata" (list . "rlserver.gatewaySelector") | nindent 6 }}
    spec:
      {{- include "rlserver.pod" . | nindent 6 }}
      {{- include "rlserver.gracePeriod" . | nindent 6 }}
      affinity: {{- include "rlserver.antiAffinity" $selector | nindent 8 }}
      containers:
        - name: rlserver
          {{- include "rlserver.server" (list . (omit (.Values.settings | default dict) "redirect") $maxMemory) | nindent 10 }}
          env:
            {{- include "rlserver.serverEnv" . | nindent 12 }}
            - {name: RLSERVER_ROLE, value: gateway}
            - name: RLSERVER_JOIN
              valueFrom: {configMapKeyRef: {name: {{ include "rlserver.name" . }}-peers, key: RLSERVER_PEERS}}
            - {name: RLSERVER_MAX_MEMORY, value: {{ $maxMemory }}mb}
          ports: {{- include "rlserver.serverPorts" . | nindent 12 }}
          volumeMounts: {{- include "rlserver.serverMounts" . | nindent 12 }}
      volumes:
        # Without the cluster's secret, a gateway cannot become a member.
        - name: secrets
          secret:
            secretName: {{ include "rlserver.secret" . | quote }}
            defaultMode: 0440
            items:
              {{- range list "password" "admin-password" "gateway-secret" }}
              - {key: {{ . }}, path: {{ . }}}
              {{- end }}
        {{- include "rlserver.serverVolumes" . | nindent 8 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "rlserver.labels" . | nindent 4 }}
spec:
  selector: {{- $selector | nindent 4 }}
  ports: {{- include "rlserver.clientPorts" . | nindent 4 }}
---
# The ServiceMonitor finds the gateways through this service.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rlserver.name" . }}-gw-admin
  labels:
    {{- include "rlserver.labels" . | nindent 4 }}
    app.kubernetes.io/component: admin
spec:
  selector: {{- $selector | nindent 4 }}
  ports:
    - {name: admin, port: 8379, targetPort: admin}
{{- if .Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "rlserver.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
{{- end }}
{{- end }}
