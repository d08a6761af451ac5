{{/* What the pods of nodes and gateways share. */}}

{{/* The metadata of a pod. It takes the chart's context and the name of the selector's template. */}}
{{- define "rlserver.serverMetadata" -}}
{{- $values := (first .).Values -}}
{{- $annotations := deepCopy ($values.podAnnotations | default dict) -}}
{{- with ($values.acl).text }}
{{- $_ := set $annotations "checksum/acl" (sha256sum .) }}
{{- end -}}
labels: {{- merge (include (last .) (first .) | fromYaml) ($values.podLabels | default dict) | toYaml | nindent 2 }}
{{- with $annotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The last 15 seconds are for saving the buckets and leaving the cluster. */}}
{{- define "rlserver.gracePeriod" -}}
terminationGracePeriodSeconds: {{ add .Values.shutdownDelaySeconds .Values.drainTimeoutSeconds 15 }}
{{- end }}

{{/* Prefers different machines for the pods with the given labels. */}}
{{- define "rlserver.antiAffinity" -}}
podAntiAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{- . | nindent 12 }}
{{- end }}

{{/* The container's arguments, probes and resources. It takes the chart's context, the settings, and --max-memory in MiB. */}}
{{- define "rlserver.server" -}}
{{- $chart := first . -}}
{{- $limit := printf "%dMi" (add (div (mul (last .) 5) 4) 48 $chart.Values.memoryReserveMiB) -}}
{{- $memory := dict "limits" (dict "memory" $limit) "requests" (dict "memory" $limit) -}}
{{- $args := list -}}
{{- if include "rlserver.tls" $chart -}}
{{- $args = list "--addr=" "--tls-addr=:7379" "--http-tls" "--grpc-tls" -}}
{{- end -}}
{{- range $flag, $value := index . 1 -}}
{{- $args = append $args (printf "--%s=%s" $flag (include "rlserver.text" $value)) -}}
{{- end -}}
{{ include "rlserver.container" $chart }}
{{- with $args }}
args: {{- toYaml . | nindent 2 }}
{{- end }}
# This is not /readyz, because a restart does not help a node that waits for other nodes.
startupProbe:
  {{- include "rlserver.probe" (list $chart "/healthz") | nindent 2 }}
  periodSeconds: 2
  failureThreshold: 150
livenessProbe:
  {{- include "rlserver.probe" (list $chart "/healthz") | nindent 2 }}
  periodSeconds: 10
readinessProbe:
  {{- include "rlserver.probe" (list $chart "/readyz") | nindent 2 }}
  periodSeconds: 2
resources: {{- mergeOverwrite $memory ($chart.Values.resources | default dict) | toYaml | nindent 2 }}
{{- end }}

{{/*
A probe. It takes the chart's context and a path. The admin server accepts the name localhost from any
address. The kubelet has no client certificate, so the server's own program asks if one is needed.
*/}}
{{- define "rlserver.probe" -}}
{{- if include "rlserver.clientSecret" (first .) -}}
exec:
  command:
    - /usr/local/bin/rlserver
    - health
    - --ready={{ eq (last .) "/readyz" }}
    - --cert=/etc/rlserver/client/tls.crt
    - --key=/etc/rlserver/client/tls.key
{{- else -}}
httpGet:
  path: {{ last . }}
  port: admin
  scheme: HTTPS
  httpHeaders: [{name: Host, value: localhost}]
{{- end }}
timeoutSeconds: 3
{{- end }}

{{/* The image sets the listen addresses and the data directory. */}}
{{- define "rlserver.serverEnv" -}}
- name: RLSERVER_NODE_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- {name: RLSERVER_SHUTDOWN_DELAY, value: {{ int .Values.shutdownDelaySeconds }}s}
- {name: RLSERVER_DRAIN_TIMEOUT, value: {{ int .Values.drainTimeoutSeconds }}s}
- {name: RLSERVER_GRPC_MAX_CONNECTION_AGE, value: 2m}
- {name: RLSERVER_PASSWORD_FILE, value: /etc/rlserver/secrets/password}
- {name: RLSERVER_ADMIN_PASSWORD_FILE, value: /etc/rlserver/secrets/admin-password}
- {name: RLSERVER_GATEWAY_SECRET_FILE, value: /etc/rlserver/secrets/gateway-secret}
- {name: RLSERVER_ADMIN_HOST, value: {{ include "rlserver.adminHost" . }}}
- {name: RLSERVER_ADMIN_TLS, value: "true"}
- {name: RLSERVER_TLS_CERT, value: /etc/rlserver/tls/tls.crt}
- {name: RLSERVER_TLS_KEY, value: /etc/rlserver/tls/tls.key}
{{- if (.Values.tls).clientCASecret }}
- {name: RLSERVER_TLS_CA, value: /etc/rlserver/client-ca/ca.crt}
{{- else if include "rlserver.clientSecret" . }}
- {name: RLSERVER_TLS_CA, value: /etc/rlserver/tls/ca.crt}
{{- end }}
{{- if include "rlserver.clientSecret" . }}
# A restart cures no fault of the probes' certificate. This is no flag, because an older image would refuse that.
- {name: RLSERVER_CERT_OPTIONAL, value: "true"}
{{- end }}
{{- if include "rlserver.aclSecret" . }}
- {name: RLSERVER_ACL_FILE, value: /etc/rlserver/acl/users.acl}
{{- end }}
{{- if .Values.anonymousProxies }}
- {name: RLSERVER_ANONYMOUS_PROXIES, value: "true"}
{{- end }}
{{- end }}

{{- define "rlserver.serverPorts" -}}
- {name: resp, containerPort: 7379}
- {name: admin, containerPort: 8379}
- {name: http, containerPort: 9379}
- {name: grpc, containerPort: 10379}
{{- end }}

{{- define "rlserver.serverMounts" -}}
- {name: secrets, mountPath: /etc/rlserver/secrets, readOnly: true}
- {name: tls, mountPath: /etc/rlserver/tls, readOnly: true}
{{- if include "rlserver.clientSecret" . }}
- {name: client, mountPath: /etc/rlserver/client, readOnly: true}
{{- end }}
{{- if (.Values.tls).clientCASecret }}
- {name: client-ca, mountPath: /etc/rlserver/client-ca, readOnly: true}
{{- end }}
{{- if include "rlserver.aclSecret" . }}
- {name: acl, mountPath: /etc/rlserver/acl, readOnly: true}
{{- end }}
{{- end }}

{{/* The volumes of these mounts, except secrets. */}}
{{- define "rlserver.serverVolumes" -}}
- name: tls
  secret: {secretName: {{ include "rlserver.tlsSecret" . | quote }}, defaultMode: 0440}
{{- with include "rlserver.clientSecret" . }}
- name: client
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- with (.Values.tls).clientCASecret }}
- name: client-ca
  secret:
    secretName: {{ quote . }}
    items: [{key: ca.crt, path: ca.crt}]
{{- end }}
{{- with include "rlserver.aclSecret" . }}
- name: acl
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{- define "rlserver.clientPorts" -}}
- {name: resp, port: 7379, targetPort: resp, appProtocol: tcp}
- {name: http, port: 9379, targetPort: http}
- {name: grpc, port: 10379, targetPort: grpc}
{{- end }}
