{{- /*
Nodes create a cluster only if all peers answer and none of them has one. The list therefore names
every pod, so that pods with empty volumes cannot create a second cluster while another has data.
It is not part of the pod template, because a change of replicas would then restart all pods.
*/ -}}
{{- $name := include "rlserver.name" . }}
{{- $peers := list }}
{{- range until (int .Values.replicas) }}
{{- $peers = append $peers (printf "%s-%d.%s:17379" $name . (include "rlserver.podDomain" $)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-peers
  labels: {{- include "rlserver.labels" . | nindent 4 }}
data:
  RLSERVER_PEERS: {{ join "," $peers | quote }}
  RLSERVER_BOOTSTRAP_EXPECT: {{ len $peers | quote }}
