{{- if .Values.serviceMonitor.enabled }}
{{- $name := include "rlserver.name" . }}
{{- $key := .Values.serviceMonitor.passwordKey | default "password" }}
{{- $secret := lookup "v1" "Secret" .Release.Namespace (include "rlserver.secret" .) }}
{{- if dig "data" $key "" $secret | b64dec | contains "\nalso-accept " }}
{{- fail (printf "Prometheus would send the also-accept line of the key %s too: set serviceMonitor.passwordKey to a key with only the password" $key) }}
{{- end }}
# Prometheus reads the user name from a secret too.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-metrics
  labels: {{- include "rlserver.labels" . | nindent 4 }}
data:
  username: {{ b64enc "default" }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- merge (include "rlserver.labels" . | fromYaml) (.Values.serviceMonitor.labels | default dict) | toYaml | nindent 4 }}
spec:
  # This gives job="rlserver", which the alerts in deploy/prometheus expect.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "rlserver.labels" . | nindent 6 }}
      app.kubernetes.io/component: admin
  endpoints:
    - port: admin
      path: /metrics
      scheme: https
      interval: {{ quote .Values.serviceMonitor.interval }}
      basicAuth:
        username: {name: {{ $name }}-metrics, key: username}
        password: {name: {{ include "rlserver.secret" . | quote }}, key: {{ quote $key }}}
      tlsConfig:
        serverName: {{ include "rlserver.adminHost" . }}
        ca:
          secret: {name: {{ include "rlserver.tlsSecret" . | quote }}, key: ca.crt}
        {{- with include "rlserver.clientSecret" . }}
        cert:
          secret: {name: {{ quote . }}, key: tls.crt}
        keySecret: {name: {{ quote . }}, key: tls.key}
        {{- end }}
{{- end }}
