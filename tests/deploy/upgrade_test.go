package deploy_test

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// podsOf returns the pods that letters describe, in YAML. A pod is ready (R), not ready (n), pending
// without conditions (p), ready but stopping (s), or missing (-).
func podsOf(letters string) (pods []string) {
	const status = `status: {conditions: [{type: Initialized, status: "True"}, {type: Ready, status: %q}]}`
	for _, letter := range letters {
		pods = append(pods, "{"+map[rune]string{
			'R': fmt.Sprintf(status, "True"),
			'n': fmt.Sprintf(status, "False"),
			'p': "status: {phase: Pending}",
			's': fmt.Sprintf(status, "True") + `, metadata: {deletionTimestamp: "2026-01-01T00:00:00Z"}`,
		}[letter]+"}")
	}
	return pods
}

func expectRefusal(t *testing.T, got servertest.Result, want string) {
	t.Helper()
	if (got.Exit == 0) != (want == "") || !strings.Contains(got.Stderr, want) {
		t.Errorf("got exit %d and %q, want the refusal %q", got.Exit, got.Stderr, want)
	}
}

// This test passes pods to the chart's rules. TestUpgradesKeepTheMajority covers looking them up.
func TestMajorityRules(t *testing.T) {
	needHelm(t)
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(chart)))
	must(t, os.WriteFile(dir+"/templates/test.yaml", []byte(`
		{{- include "rlserver.checkSize" (list . .Values.global.pods .Values.global.args) }}
		{{- include "rlserver.checkReady" (list . .Values.global.pods) }}`), 0o600))
	for _, test := range []struct{ pods, args, set, refusal string }{
		{"RRR", "", "replicas=3", ""},
		{"nRR", "", "replicas=3", "not ready: rlserver-0."},
		{"RpR", "", "replicas=3", "not ready: rlserver-1."},
		{"sRR", "", "replicas=5", "not ready: rlserver-0."},
		{"-nR", "", "replicas=3", "not ready: rlserver-0, rlserver-1."},
		{"nRR", "", "forceRevision=1", ""},
		{"nRR", "", "forceRevision=7", "--set forceRevision=1"},
		{"RRn", "", "replicas=3", ""}, // a broken rollout
		{"npn", "", "replicas=3", ""}, // a failed installation
		{"RRRpp", "", "replicas=3", ""},
		{"RRnRR", "", "replicas=3", "not ready: rlserver-2."},
		{"RRR", "", "replicas=1,forceRevision=1", "replicas cannot go from 3 to 1"},
		{"RRRRR", "", "replicas=4,settings.voters=5", "keep at least 5"},
		{"RRRRRRR", "--voters=7", "replicas=3", "keep at least 7"},
		{"RRR", "--voters=5", "replicas=3,settings.voters=5", ""},
	} {
		t.Run(test.pods+" "+test.set, func(t *testing.T) {
			pods := strings.Join(podsOf(test.pods), ", ")
			cmd := helmCommand(t, "template"+strings.Replace(release, chart, dir, 1)+ownSecrets+"--values - --set "+test.set)
			cmd.Stdin = strings.NewReader(fmt.Sprintf("global: {pods: [%s], args: [%s]}", pods, test.args))
			expectRefusal(t, servertest.Run(t, cmd), test.refusal)
		})
	}
}

// setPods replaces the pods with those of podsOf, as controllers and kubelets would. None may be stopping.
func (s *apiServer) setPods(t *testing.T, letters string) {
	t.Helper()
	_, err := s.request(t, http.MethodDelete, core+"pods", map[string]any{})
	must(t, err)
	for i, text := range podsOf(letters) {
		if letters[i] == '-' {
			continue
		}
		name := fmt.Sprint("rlserver-", i)
		pod := decode(t, fmt.Sprintf("{metadata: {name: %s}, spec: {containers: [{name: c, image: i}]}, %s", name, text[1:]))[0].value
		s.create(t, core+"pods", pod)
		_, err = s.request(t, http.MethodPut, core+"pods/"+name+"/status", pod)
		must(t, err)
	}
}

// helm runs helm against this server only.
func (s *apiServer) helm(t *testing.T, args string) servertest.Result {
	t.Helper()
	return servertest.Run(t, helmCommand(t, args+" --namespace limits --kubeconfig "+s.kubeconfig))
}

// upgrade installs or upgrades the chart. It expects an error that contains refusal, or success if
// refusal is empty. It returns all that helm printed.
func (s *apiServer) upgrade(t *testing.T, flags, refusal string) string {
	t.Helper()
	got := s.helm(t, "upgrade --install"+release+ownSecrets+flags)
	expectRefusal(t, got, refusal)
	return got.Stdout + got.Stderr
}

// The steps build on each other.
func TestUpgradesKeepTheMajority(t *testing.T) {
	slow(t)
	needHelm(t)
	s := startAPIServer(t)
	s.create(t, "/api/v1/namespaces", decode(t, `metadata: {name: limits}`)[0].value)
	expect := func(t *testing.T, path, want string) {
		t.Helper()
		if got := s.get(t, apps+"statefulsets/rlserver").text(path); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
	const image = "spec.template.spec.containers.0.image"

	t.Run("one pod grows", func(t *testing.T) {
		s.upgrade(t, "--set replicas=1,image.tag=first", "")
		s.setPods(t, "n")
		s.upgrade(t, "--set replicas=1", "")
		if got := s.upgrade(t, "--set replicas=3", ""); !strings.Contains(got, "Do not roll back") {
			t.Errorf("the notes lack a warning:\n%s", got)
		}
	})

	t.Run("old values return as the guide says", func(t *testing.T) {
		old := servertest.WriteFile(t, "old.yaml", s.helm(t, "get values rlserver --revision 1 --output yaml").Stdout)
		if got := s.helm(t, "upgrade rlserver "+chart+" --values "+old+" --set replicas=3"); got.Exit != 0 {
			t.Fatal(got.Stderr)
		}
		expect(t, image, "registry.example/rlserver:first")
		expect(t, "spec.replicas", "3")
	})

	for pods, refusal := range map[string]string{
		"RRR": "",
		"nRR": "not ready: rlserver-0.",
		"-pR": "not ready: rlserver-0, rlserver-1.",
		"RRn": "",
	} {
		t.Run("pods "+pods, func(t *testing.T) {
			s.setPods(t, pods)
			s.upgrade(t, "--set image.tag="+pods, refusal)
		})
	}

	t.Run("the override lasts for one upgrade", func(t *testing.T) {
		s.setPods(t, "nRR")
		override := regexp.MustCompile(`--set \S+`).FindString(s.upgrade(t, "--set image.tag=2", "rlserver-0"))
		s.upgrade(t, "--set image.tag=2 "+override, "")
		expect(t, image, "registry.example/rlserver:2")
		s.upgrade(t, "--set image.tag=3 --reuse-values", "rlserver-0")
		expect(t, image, "registry.example/rlserver:2")
	})

	t.Run("five pods shrink", func(t *testing.T) {
		s.setPods(t, "RRR")
		s.upgrade(t, "--set replicas=5,settings.voters=5", "")
		s.setPods(t, "RRRRR")
		s.upgrade(t, "--set replicas=3,settings.voters=5", "keep at least 5")
		s.upgrade(t, "--set replicas=4", "keep at least 5") // the running pods still have five votes
		s.upgrade(t, "--set replicas=5", "")
		s.setPods(t, "RRnRR")
		s.upgrade(t, "--set replicas=3", "not ready: rlserver-2.")
		s.setPods(t, "RRRpp")
		s.upgrade(t, "--set replicas=3", "")
	})

	t.Run("one pod on the volumes of three", func(t *testing.T) {
		s.helm(t, "uninstall rlserver")
		s.setPods(t, "")
		for i := range 3 {
			s.create(t, core+"persistentvolumeclaims", decode(t, fmt.Sprintf(`{metadata: {name: data-rlserver-%d},
				spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}`, i))[0].value)
		}
		s.upgrade(t, "--set replicas=1", "data-rlserver-1")
		s.upgrade(t, "--set replicas=3", "")
	})
}
