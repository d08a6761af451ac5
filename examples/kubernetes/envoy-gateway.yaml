# Limits all routes of the Gateway "public" with the chart's release "rlserver", in the same namespace.
# Another namespace needs a ReferenceGrant. See docs/operating/containers.md. The chart needs these values:
#
#   anonymousProxies:
#     - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: envoy-gateway-system}}
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata:
  name: rlserver
spec:
  targetRefs:
    - {group: gateway.networking.k8s.io, kind: Gateway, name: public}
  extAuth:
    failOpen: true
    timeout: 200ms
    # Any parameters of forward-auth. Behind a load balancer that appends to X-Forwarded-For, write "2".
    contextExtensions:
      - {name: hops, type: Value, value: "1"}
    grpc:
      backendRefs:
        - {name: rlserver, port: 10379}
      backendSettings:
        # By default, requests pass unchecked while 1,024 others wait for an answer.
        circuitBreaker: {maxParallelRequests: 1000000, maxPendingRequests: 1000000}
        healthCheck:
          panicThreshold: 1
          active: {type: GRPC, interval: 500ms, timeout: 500ms, unhealthyThreshold: 2}
