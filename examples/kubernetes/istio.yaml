# WARNING: If the gateway already has an AuthorizationPolicy with the action CUSTOM, such as a login, this file
# makes Istio deny every request, because it allows only one provider by default. Use istio-beside-login.yaml then.
#
# Limits all requests to Istio's ingress gateway with the chart's release "rlserver" in the namespace "default".
# See docs/operating/containers.md. The chart needs these values:
#
#   anonymousProxies:
#     - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: istio-system}}
#
# Add this first part to the file that you give to "istioctl install", and keep your other extensionProviders.
# The other parts are for "kubectl apply".
#
# With the chart's tls.enabled, remove the mark "#tls" and its space wherever it begins a line, or every request passes.
apiVersion: install.istio.io/v1alpha1
kind: IstioOperator
spec:
  meshConfig:
    extensionProviders:
      - name: rlserver
        # A flood would outlast a short timeout, and then pass. The price is that a request to a
        # silent pod waits this long. Only an EnvoyFilter could limit the requests that pass unchecked.
        envoyExtAuthzGrpc: {service: rlserver.default.svc.cluster.local, port: 10379, timeout: 10s, failOpen: true}
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: rlserver, namespace: istio-system}
spec:
  selector:
    matchLabels: {istio: ingressgateway}
  action: CUSTOM
  provider: {name: rlserver}
  # If the gateway also has TCP ports, exclude them with notPorts, because rlserver refuses all but HTTP.
  rules: [{}]
---
# Istio has no health checks. This avoids one failing pod until Kubernetes sees that it is not ready.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: rlserver, namespace: default}
spec:
  host: rlserver.default.svc.cluster.local
  trafficPolicy:
    portLevelSettings:
      - port: {number: 10379}
        outlierDetection: {consecutive5xxErrors: 2, interval: 1s, baseEjectionTime: 15s, maxEjectionPercent: 50}
        # The secret rlserver-ca is in the gateway's namespace, and has the key ca.crt.
        #tls tls:
        #tls   mode: SIMPLE
        #tls   credentialName: rlserver-ca
        #tls   sni: rlserver.default.svc
        #tls   subjectAltNames: [rlserver.default.svc]
