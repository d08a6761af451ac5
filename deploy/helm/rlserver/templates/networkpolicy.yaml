{{- if .Values.anonymousProxies }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "rlserver.name" . }}
  labels: {{- include "rlserver.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "rlserver.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from: {{- toYaml .Values.anonymousProxies | nindent 8 }}
      ports: [{port: 9379}, {port: 10379}]
    # These ports still need a password or a secret.
    - ports: [{port: 7379}, {port: 8379}, {port: 17379}]
{{- end }}
