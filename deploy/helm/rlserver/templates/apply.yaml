{{- /* The file for each subcommand. An empty list gets none, so it cannot delete anything. */}}
{{- $files := dict }}
{{- with .Values.policies }}
{{- $_ := set $files "policies" (dict "policies" . | toYaml) }}
{{- end }}
{{- with .Values.envoyDomains }}
{{- $documents := list }}
{{- range . }}
{{- $documents = append $documents (toYaml .) }}
{{- end }}
{{- $_ := set $files "envoy" (join "\n---\n" $documents) }}
{{- end }}
{{- if $files }}
{{- $name := printf "%s-apply" (include "rlserver.name" .) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "rlserver.labels" . | nindent 4 }}
data:
  {{- range $command, $text := $files }}
  {{ $command }}.yaml: |
    {{- $text | nindent 4 }}
  {{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "rlserver.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # The job fails until a node is ready. Kubernetes retries it after 10 seconds, then 20, and so on.
  backoffLimit: 6
  template:
    metadata:
      labels: {{- include "rlserver.labels" . | nindent 8 }}
    spec:
      {{- include "rlserver.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        {{- range $command, $_ := $files }}
        - name: {{ $command }}
          {{- include "rlserver.container" $ | nindent 10 }}
          args:
            - {{ $command }}
            - apply
            - --url=https://{{ include "rlserver.adminHost" $ }}:8379
            - --ca=/etc/rlserver/tls/ca.crt
            {{- if include "rlserver.clientSecret" $ }}
            - --cert=/etc/rlserver/client/tls.crt
            - --key=/etc/rlserver/client/tls.key
            {{- end }}
            - --password-file=/etc/rlserver/secrets/admin-password
            - --keep={{ not $.Values.prune }}
            - /etc/rlserver/apply/{{ $command }}.yaml
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            - {name: apply, mountPath: /etc/rlserver/apply, readOnly: true}
            - {name: secrets, mountPath: /etc/rlserver/secrets, readOnly: true}
            - {name: tls, mountPath: /etc/rlserver/tls, readOnly: true}
            {{- if include "rlserver.clientSecret" $ }}
            - {name: client, mountPath: /etc/rlserver/client, readOnly: true}
            {{- end }}
        {{- end }}
      volumes:
        - name: apply
          configMap: {name: {{ $name }}}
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
