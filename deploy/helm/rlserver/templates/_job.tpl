{{/* What the jobs share: they run a subcommand as the user admin. */}}

{{- define "rlserver.jobFlags" -}}
- --url=https://{{ include "rlserver.adminHost" . }}:8379
- --ca=/etc/rlserver/tls/ca.crt
{{- if include "rlserver.clientSecret" . }}
- --cert=/etc/rlserver/client/tls.crt
- --key=/etc/rlserver/client/tls.key
{{- end }}
- --password-file=/etc/rlserver/secrets/admin-password
{{- end }}

{{- define "rlserver.jobContainer" -}}
{{ include "rlserver.container" . }}
resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 256Mi}
{{- end }}

{{- define "rlserver.jobMounts" -}}
- {name: secrets, mountPath: /etc/rlserver/secrets, readOnly: true}
- {name: tls, mountPath: /etc/rlserver/tls, readOnly: true}
{{- if include "rlserver.clientSecret" . }}
- {name: client, mountPath: /etc/rlserver/client, readOnly: true}
{{- end }}
{{- end }}

{{- define "rlserver.jobVolumes" -}}
- name: secrets
  secret:
    secretName: {{ include "rlserver.secret" . | quote }}
    defaultMode: 0440
    items: [{key: admin-password, path: admin-password}]
- name: tls
  secret:
    secretName: {{ include "rlserver.tlsSecret" . | quote }}
    items: [{key: ca.crt, path: ca.crt}]
{{- with include "rlserver.clientSecret" . }}
- name: client
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- end }}
