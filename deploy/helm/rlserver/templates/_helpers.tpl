{{/* The name of the StatefulSet, and the prefix of all other names. It leaves room for suffixes. */}}
{{- define "rlserver.name" -}}
{{- $name := contains "rlserver" .Release.Name | ternary .Release.Name (printf "%s-rlserver" .Release.Name) -}}
{{- $name | replace "." "-" | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "rlserver.labels" -}}
app.kubernetes.io/name: rlserver
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The labels of the nodes' pods. The job's pods lack the last one, so no service selects them. */}}
{{- define "rlserver.selector" -}}
{{ include "rlserver.labels" . }}
app.kubernetes.io/component: server
{{- end }}

{{- define "rlserver.gatewaySelector" -}}
{{ include "rlserver.labels" . }}
app.kubernetes.io/component: gateway
{{- end }}

{{/* The DNS domain in which each pod has its name. */}}
{{- define "rlserver.podDomain" -}}
{{ include "rlserver.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "rlserver.adminHost" -}}
{{ include "rlserver.name" . }}-admin.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "rlserver.secret" -}}
{{ .Values.existingSecret | default (include "rlserver.name" .) }}
{{- end }}

{{- define "rlserver.tlsSecret" -}}
{{ .Values.existingTLSSecret | default (printf "%s-tls" (include "rlserver.name" .)) }}
{{- end }}

{{/*
These are empty if their feature is off. They work without the values' defaults, which
helm upgrade --reuse-values leaves out.
*/}}
{{- define "rlserver.aclSecret" -}}
{{- $acl := .Values.acl | default dict -}}
{{- if $acl.text }}{{ include "rlserver.name" . }}-acl{{ else }}{{ $acl.existingSecret | default "" }}{{ end -}}
{{- end }}
{{- define "rlserver.tls" -}}
{{ (.Values.tls).enabled | default "" }}
{{- end }}
{{- define "rlserver.clientSecret" -}}
{{ (.Values.tls).clientCertificateSecret | default "" }}
{{- end }}

{{/* A value as text. Helm reads numbers as floats, and would print 1000000 as 1e+06. */}}
{{- define "rlserver.text" -}}
{{ kindIs "string" . | ternary . (toJson .) }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "rlserver.container" -}}
{{- $image := .Values.image -}}
{{- if not (and $image.repository $image.tag) -}}
{{- fail "set image.repository and image.tag: build the Dockerfile and push the image to your registry" -}}
{{- end -}}
image: {{ printf "%s:%s" $image.repository (include "rlserver.text" $image.tag) | quote }}
imagePullPolicy: {{ $image.pullPolicy }}
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "rlserver.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $field }}
{{ $field }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
