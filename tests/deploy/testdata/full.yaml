# Values that turn on every optional object and field of the chart.
image:
  pullSecrets: [{name: registry}]
maxMemoryMiB: 1024
resources:
  limits: {cpu: 2}
settings:
  max-log: 2000000
  on-error: closed
  huge-pages: false
policies:
  - {name: login, limit: 5, window: 1h, endpoint: POST /login}
  - {name: large, limit: 10000000, window: 1d}
envoyDomains:
  - domain: shop
    descriptors:
      - key: user
        rate_limit: {unit: minute, requests_per_unit: 6000000}
  - domain: blog
    descriptors:
      - key: path
        value: "no"
        rate_limit: {unit: hour, requests_per_unit: 1}
persistence: {storageClass: fast}
service:
  type: LoadBalancer
  annotations: {example.com/internal: "true"}
serviceMonitor:
  enabled: true
  labels: {release: prometheus}
podAnnotations: {example.com/team: edge}
podLabels: {tier: edge}
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: edge, operator: Exists}]
topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway}]
