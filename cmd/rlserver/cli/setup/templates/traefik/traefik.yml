# A proxy on port {{port .Listen}}. Its routes are in dynamic.yml. See docs/guides/forward-auth.md.
global:
  checkNewVersion: false
  sendAnonymousUsage: false

entryPoints:
  web:
    address: {{quote .Listen}}
    # A router without entryPoints gets only those with this line.
    asDefault: true
{{- if .SiteCert}}
    http: {tls: {}}
{{- end}}
{{- with .Check.Trusted}}
    forwardedHeaders:
      trustedIPs: [{{range .}}"{{.}}", {{end}}]
{{- end}}
    transport:
      respondingTimeouts:
        # By default, Traefik ends an upload after a minute. With 0, a visitor could hold connections for ever.
        readTimeout: 1h
  # Traefik sends its checks here.
  rlserver:
    address: 127.0.0.1:9377
    forwardedHeaders: {trustedIPs: [127.0.0.1], notAppendXForwardedFor: true}

# downstream_X-Ratelimit-Denied-By names the policy of a denial. No request passes unchecked.
accessLog:
  filePath: /var/log/traefik/access.log
  format: json
  fields:
    headers:
      names:
        X-Ratelimit-Denied-By: keep

providers:
  file:
    {{if .Example}}filename: {{.Dir}}/dynamic.yml{{else}}directory: {{.Dir}}{{end}}
