package deploy_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// installation runs the pods of a rendered chart, in place of Kubernetes.
type installation struct {
	*network

	image    *image
	flags    string // of helm template
	manifest manifest
	pods     []*container // by ordinal; a stopped pod keeps its volume, and has no address
}

func install(t *testing.T, img *image, flags string, replicas int) *installation {
	t.Helper()
	needHelm(t)
	k := &installation{network: newNetwork(t), image: img, flags: flags}
	k.scale(t, replicas)
	return k
}

// scale acts as helm upgrade with another number of replicas.
func (k *installation) scale(t *testing.T, replicas int) {
	t.Helper()
	old := k.manifest
	k.manifest = render(t, fmt.Sprint(k.flags, " --set replicas=", replicas))
	for key, o := range old {
		if strings.HasPrefix(key, "Secret/") { // TestAPIServer shows that an upgrade keeps them
			k.manifest[key] = o
		}
	}
	for i := range replicas {
		if i == len(k.pods) {
			name := fmt.Sprintf("rlserver-%d.%s.limits.svc.cluster.local", i, k.manifest[statefulSet].text("spec.serviceName"))
			k.pods = append(k.pods, k.newContainer(t, k.image, name))
			k.emptyVolume(t, k.pods[i])
		}
		if k.pods[i].ip == "" {
			k.startPod(t, k.pods[i])
		}
	}
	k.deletePods(t, slices.DeleteFunc(slices.Clone(k.pods[replicas:]), func(c *container) bool { return c.ip == "" })...)
}

func (k *installation) podSpec() object { return k.manifest[statefulSet].at("spec.template.spec") }

func podName(c *container) string { return strings.Split(c.names[0], ".")[0] }

// emptyVolume gives a pod a new file system, with the permissions that fsGroup causes.
func (k *installation) emptyVolume(t *testing.T, c *container) {
	t.Helper()
	dir := filepath.Join(c.root, k.podSpec().at("containers.0.volumeMounts").named("data").text("mountPath"))
	must(t, os.RemoveAll(dir))
	output(t, exec.Command("install", "-d", "-m", "2775", "-g", k.podSpec().text("securityContext.fsGroup"), dir, dir+"/lost+found"))
}

// startPod starts a pod of the StatefulSet, with a new address.
func (k *installation) startPod(t *testing.T, c *container) {
	t.Helper()
	k.prepare(t, c, k.podSpec(), k.podSpec().at("containers.0"))
	c.start(t)
}

// prepare gives c the address, arguments, environment and files of one container of a pod.
func (k *installation) prepare(t *testing.T, c *container, pod, spec object) {
	t.Helper()
	if user := pod.text("securityContext.runAsUser") + ":" + pod.text("securityContext.fsGroup"); user != k.image.user {
		t.Fatalf("the pod runs as %s, but the image as %s", user, k.image.user)
	}
	c.env, c.args = nil, nil
	for _, arg := range spec.at("args").list() {
		c.args = append(c.args, arg.String())
	}
	for _, source := range spec.at("envFrom").list() {
		for name, value := range k.manifest.data(t, "ConfigMap", source.text("configMapRef.name")) {
			c.env = append(c.env, name+"="+value)
		}
	}
	var references []string
	for _, variable := range spec.at("env").list() {
		value := strings.NewReplacer(references...).Replace(variable.text("value"))
		if variable.text("valueFrom.fieldRef.fieldPath") == "metadata.name" {
			value = podName(c)
		}
		if source := variable.at("valueFrom.configMapKeyRef"); source.value != nil {
			value = k.manifest.data(t, "ConfigMap", source.text("name"))[source.text("key")]
		}
		c.env = append(c.env, variable.text("name")+"="+value)
		references = append(references, "$("+variable.text("name")+")", value)
	}
	for _, mount := range spec.at("volumeMounts").list() {
		for name, text := range k.files(t, pod.at("volumes").named(mount.text("name"))) {
			c.write(t, mount.text("mountPath")+"/"+name, text, 0o440)
		}
	}
	k.attach(t, c)
}

// files returns the files of a volume from a Secret or ConfigMap.
func (k *installation) files(t *testing.T, volume object) map[string]string {
	t.Helper()
	if name := volume.text("configMap.name"); name != "" {
		return k.manifest.data(t, "ConfigMap", name)
	}
	if volume.text("secret") == "" {
		return nil
	}
	all, chosen := k.manifest.data(t, "Secret", volume.text("secret.secretName")), map[string]string{}
	for _, item := range volume.at("secret.items").list() {
		chosen[item.text("path")] = all[item.text("key")]
	}
	if len(chosen) > 0 {
		return chosen
	}
	return all
}

// deletePods stops pods at the same time, within their grace period.
func (k *installation) deletePods(t *testing.T, all ...*container) {
	t.Helper()
	seconds, err := strconv.Atoi(k.podSpec().text("terminationGracePeriodSeconds"))
	must(t, err)
	stop(t, time.Duration(seconds)*time.Second, all...)
	for _, c := range all {
		c.ip = ""
	}
	k.publish(t)
}

// killPod ends a pod as a power failure does.
func (k *installation) killPod(t *testing.T, c *container) {
	t.Helper()
	must(t, c.Cmd.Process.Kill())
	<-c.Exited
	c.ip = ""
	k.publish(t)
}

func (k *installation) running() []*container {
	return slices.DeleteFunc(slices.Clone(k.pods), func(c *container) bool { return c.ip == "" })
}

// admin sends a Redis command to a pod as the user admin.
func (k *installation) admin(t *testing.T, c *container, command string) string {
	t.Helper()
	return c.do("admin", k.manifest.data(t, "Secret", "rlserver")["admin-password"], command)
}

// runJob runs the containers of the job that applies the values, and returns their output.
func (k *installation) runJob(t *testing.T) string {
	t.Helper()
	printed, err := k.tryJob(t)
	if err != nil {
		t.Fatalf("the job failed: %v\n%s", err, printed)
	}
	return printed
}

// tryJob is runJob for a job that may fail.
func (k *installation) tryJob(t *testing.T) (printed string, failure error) {
	t.Helper()
	target := k.running()[0]
	target.names = append(target.names, k.manifest["Service/rlserver-admin"].text("metadata.name")+".limits.svc")
	pod := k.manifest[applyJob].at("spec.template.spec")
	for _, spec := range pod.at("containers").list() {
		c := k.newContainer(t, k.image, "job")
		k.prepare(t, c, pod, spec)
		out, err := c.command(slices.Concat(k.image.entrypoint, c.args)).CombinedOutput()
		printed += string(out)
		failure = errors.Join(failure, err)
	}
	target.names = target.names[:1]
	return printed, failure
}

// get requests a path from a named port of a pod. It returns the body of a 200 response.
func (k *installation) get(t *testing.T, c *container, endpoint object, secure *tls.Config, edit func(*http.Request)) (body string, ok bool) {
	t.Helper()
	addr := net.JoinHostPort(c.ip, k.podSpec().at("containers.0.ports").named(endpoint.text("port")).text("containerPort"))
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, strings.ToLower(endpoint.text("scheme"))+"://"+addr+endpoint.text("path"), http.NoBody)
	must(t, err)
	edit(req)
	client := http.Client{Timeout: servertest.Timeout, Transport: &http.Transport{
		TLSClientConfig: secure, DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return k.hub.Dial(addr) },
	}}
	response, err := client.Do(req)
	if err != nil {
		return err.Error(), false
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return string(text), err == nil && response.StatusCode == http.StatusOK
}

// probe reports whether a probe of the pod passes. Like the kubelet, it verifies no certificate.
func (k *installation) probe(t *testing.T, c *container, name string) bool {
	t.Helper()
	probe := k.podSpec().at("containers.0." + name + ".httpGet")
	if probe.value == nil {
		var words []string
		for _, word := range k.podSpec().at("containers.0." + name + ".exec.command").list() {
			words = append(words, word.String())
		}
		return servertest.Run(t, c.command(words)).Exit == 0
	}
	_, ok := k.get(t, c, probe, &tls.Config{InsecureSkipVerify: true}, func(req *http.Request) {
		req.Host = probe.at("httpHeaders").named("Host").text("value")
	})
	return ok
}

// scrape returns the metrics of a pod, with the settings of the ServiceMonitor.
func (k *installation) scrape(t *testing.T, c *container) string {
	t.Helper()
	endpoint := k.manifest["ServiceMonitor/rlserver"].at("spec.endpoints.0")
	secret := func(path string) string {
		return k.manifest.data(t, "Secret", endpoint.text(path+".name"))[endpoint.text(path+".key")]
	}
	secure := &tls.Config{ServerName: endpoint.text("tlsConfig.serverName"), RootCAs: x509.NewCertPool()}
	secure.RootCAs.AppendCertsFromPEM([]byte(secret("tlsConfig.ca.secret")))
	if endpoint.text("tlsConfig.cert") != "" {
		own, err := tls.X509KeyPair([]byte(secret("tlsConfig.cert.secret")), []byte(secret("tlsConfig.keySecret")))
		must(t, err)
		secure.Certificates = []tls.Certificate{own}
	}
	body, ok := k.get(t, c, endpoint, secure, func(req *http.Request) {
		req.SetBasicAuth(secret("basicAuth.username"), secret("basicAuth.password"))
	})
	if !ok {
		t.Fatalf("cannot scrape %s: %s", podName(c), body)
	}
	return body
}
