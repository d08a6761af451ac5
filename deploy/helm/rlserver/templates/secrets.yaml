{{- if not .Values.existingSecret }}
{{- $name := include "rlserver.secret" . }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "rlserver.labels" . | nindent 4 }}
data:
  {{- range list "password" "admin-password" "cluster-secret" "gateway-secret" }}
  {{ . }}: {{ get $old . | default (randAlphaNum 40 | b64enc) | quote }}
  {{- end }}
{{- end }}
{{- /* The admin port has TLS, because the job sends the admin password to no other machine without it. */}}
{{- if not .Values.existingTLSSecret }}
{{- $name := include "rlserver.tlsSecret" . }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if not $data }}
{{- $host := include "rlserver.adminHost" . }}
{{- $ca := genCA "rlserver" 3650 }}
{{- $cert := genSignedCert "rlserver-admin" (list "127.0.0.1") (list $host "localhost") 3650 $ca }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $cert.Cert) "tls.key" (b64enc $cert.Key) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "rlserver.labels" . | nindent 4 }}
type: kubernetes.io/tls
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- with (.Values.acl).text }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "rlserver.aclSecret" $ }}
  labels: {{- include "rlserver.labels" $ | nindent 4 }}
data:
  users.acl: {{ b64enc . | quote }}
{{- end }}
