{{- if (.Values.backup).enabled }}
{{- $backup := .Values.backup }}
apiVersion: batch/v1
kind: CronJob
metadata:
  # The name of a CronJob has at most 52 characters.
  name: {{ include "rlserver.name" . | trunc 45 | trimSuffix "-" }}-backup
  labels: {{- include "rlserver.labels" . | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | default "17 3 * * *" | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that cannot start must not hold up all later ones.
      activeDeadlineSeconds: 3600
      template:
        metadata:
          labels: {{- include "rlserver.labels" . | nindent 12 }}
        spec:
          {{- include "rlserver.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "rlserver.jobContainer" . | nindent 14 }}
              args:
                - backup
                {{- include "rlserver.jobFlags" . | nindent 16 }}
                - --keep={{ $backup.keep | default 14 | int }}
                # Releases that share a claim must not delete each other's files.
                - /backups/{{ include "rlserver.name" . }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                {{- include "rlserver.jobMounts" . | nindent 16 }}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ quote $backup.existingClaim }}}
            {{- include "rlserver.jobVolumes" . | nindent 12 }}
{{- end }}
