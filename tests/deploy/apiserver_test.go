package deploy_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	kubernetes = repository + "/.cache/kubernetes/bin/"
	token      = "a-token-of-tests"
	core       = "/api/v1/namespaces/limits/"
	apps       = "/apis/apps/v1/namespaces/limits/"
)

// apiServer is a Kubernetes API server without controllers or machines.
type apiServer struct {
	url, kubeconfig string
	client          http.Client
}

func startAPIServer(t *testing.T) *apiServer {
	t.Helper()
	servertest.Need(t, kubernetes+"kube-apiserver", "--version")
	log := harness.NewServerLog()
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(log)
		}
	})
	start := func(program string, args ...string) {
		cmd := exec.Command(kubernetes+program, args...)
		cmd.Stderr = log
		servertest.Start(t, cmd)
	}
	store, addr := "http://"+servertest.FreeAddr(t), servertest.FreeAddr(t)
	start("etcd", "--data-dir", t.TempDir(), "--listen-client-urls", store, "--advertise-client-urls", store,
		"--listen-peer-urls", "http://"+servertest.FreeAddr(t))
	authority := servertest.NewAuthority(t, "kubernetes")
	files := authority.Files(t)
	host, port, _ := net.SplitHostPort(addr)
	start("kube-apiserver", "--etcd-servers", store, "--bind-address", host, "--secure-port", port,
		"--advertise-address", host, "--endpoint-reconciler-type", "none", "--service-cluster-ip-range", "192.0.2.0/24",
		"--tls-cert-file", files.Cert, "--tls-private-key-file", files.Key,
		"--token-auth-file", servertest.WriteFile(t, "tokens", token+",test,1,system:masters\n"),
		"--service-account-issuer", "tests", "--service-account-key-file", files.Cert, "--service-account-signing-key-file", files.Key,
		"--disable-admission-plugins", "ServiceAccount")
	s := &apiServer{url: "https://" + addr}
	s.client.Transport = &http.Transport{TLSClientConfig: authority.ClientConfig(), DisableKeepAlives: true}
	s.kubeconfig = servertest.WriteFile(t, "kubeconfig", fmt.Sprintf(`{current-context: c, contexts: [{name: c, context: {cluster: c, user: u}}],
  clusters: [{name: c, cluster: {server: %q, certificate-authority: %q}}], users: [{name: u, user: {token: %s}}]}`, s.url, files.CA, token))
	servertest.Within(t, 2*time.Minute, "the API server is ready", func() bool {
		_, err := s.request(t, http.MethodGet, "/readyz", nil)
		return err == nil
	})
	return s
}

func (s *apiServer) request(t *testing.T, method, path string, body any) (string, error) {
	t.Helper()
	text, err := json.Marshal(body)
	must(t, err)
	req, err := http.NewRequestWithContext(t.Context(), method, s.url+path, bytes.NewReader(text))
	must(t, err)
	req.Header.Set("Authorization", "Bearer "+token)
	response, err := s.client.Do(req)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if text, err = io.ReadAll(response.Body); response.StatusCode >= http.StatusMultipleChoices {
		return "", fmt.Errorf("%s %s: %s", method, path, text)
	}
	return string(text), err
}

func (s *apiServer) get(t *testing.T, path string) object {
	t.Helper()
	text, err := s.request(t, http.MethodGet, path, nil)
	must(t, err)
	return decode(t, text)[0]
}

// create creates an object. The server refuses unknown fields.
func (s *apiServer) create(t *testing.T, path string, value any) {
	t.Helper()
	_, err := s.request(t, http.MethodPost, path+"?fieldValidation=Strict", value)
	must(t, err)
}

func TestAPIServer(t *testing.T) {
	slow(t)
	needHelm(t)
	s := startAPIServer(t)
	s.create(t, "/api/v1/namespaces", decode(t, `metadata: {name: limits, labels: {pod-security.kubernetes.io/enforce: restricted}}`)[0].value)
	// Nothing would run the job, and the server lacks the definition of a ServiceMonitor.
	upgrade := func(flags string) *exec.Cmd {
		return helmCommand(t, "upgrade"+release+fullValues+"--install --no-hooks --set serviceMonitor.enabled=false --kubeconfig "+s.kubeconfig+" "+flags)
	}
	// lasting returns what an upgrade must keep. The server restarts no pod while the template is equal.
	lasting := func() string {
		return s.get(t, core+"secrets/rlserver").text("data") + s.get(t, core+"secrets/rlserver-tls").text("data") +
			s.get(t, apps+"statefulsets/rlserver").text("spec.template")
	}
	output(t, upgrade("--set replicas=1"))
	first := lasting()
	for _, replicas := range []string{"1", "5", "3"} {
		output(t, upgrade("--set replicas="+replicas))
		if got := s.get(t, apps+"statefulsets/rlserver").text("spec.replicas"); got != replicas || lasting() != first {
			t.Errorf("the upgrade to %s replicas gives %s, or changes the secrets or the pod template", replicas, got)
		}
	}
	if got := servertest.Run(t, upgrade("--set replicas=1")); !strings.Contains(got.Stderr, "replicas cannot go from 3 to 1") {
		t.Errorf("scaling to 1: %+v", got)
	}

	checkChangedSecret(t, s, upgrade)

	// Create what Helm and the controllers would. The namespace admits only restricted pods.
	output(t, upgrade(secured))
	m := render(t, fullValues+secured)
	s.create(t, "/apis/batch/v1/namespaces/limits/jobs", m[applyJob].value)
	claim := m[statefulSet].at("spec.volumeClaimTemplates.0")
	s.create(t, core+"persistentvolumeclaims", claim.value)
	for name, key := range map[string]string{"node": statefulSet, "job": applyJob, "gateway": gateways} {
		spec := m[key].at("spec.template.spec").value.(map[string]any)
		spec["volumes"] = append(spec["volumes"].([]any), decode(t, `{name: data, persistentVolumeClaim: {claimName: data}}`)[0].value)
		s.create(t, core+"pods", map[string]any{"metadata": map[string]any{"name": name}, "spec": spec})
	}
	backup := s.get(t, "/apis/batch/v1/namespaces/limits/cronjobs/rlserver-backup").at("spec.jobTemplate.spec.template.spec")
	s.create(t, core+"pods", map[string]any{"metadata": map[string]any{"name": "backup"}, "spec": backup.value})
	output(t, helmCommand(t, "uninstall rlserver --namespace limits --kubeconfig "+s.kubeconfig))
	output(t, helmCommand(t, "install"+release+"--kubeconfig "+s.kubeconfig)) // with the default values
}
