{{- $name := include "rlserver.name" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "rlserver.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "rlserver.selector" . | nindent 4 }}
  ports: {{- include "rlserver.clientPorts" . | nindent 4 }}
---
# The admin port has its own service, so that a load balancer for clients does not expose it.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-admin
  labels:
    {{- include "rlserver.labels" . | nindent 4 }}
    app.kubernetes.io/component: admin
spec:
  selector: {{- include "rlserver.selector" . | nindent 4 }}
  ports:
    - {name: admin, port: 8379, targetPort: admin}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-headless
  labels: {{- include "rlserver.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {{- include "rlserver.selector" . | nindent 4 }}
  ports:
    - {name: resp, port: 7379, targetPort: resp, appProtocol: tcp}
    - {name: bus, port: 17379, targetPort: bus, appProtocol: tcp}
