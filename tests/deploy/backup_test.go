package deploy_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const backupJob = "CronJob/rlserver-backup"

func TestChartBackupDefaults(t *testing.T) {
	needHelm(t)
	const flags = ownSecrets + "--set backup.enabled=true,backup.existingClaim=own"
	// helm upgrade --reuse-values lacks the defaults of values.yaml.
	usual, bare := render(t, flags)[backupJob], render(t, flags+",backup.keep=null,backup.schedule=null")[backupJob]
	if !strings.Contains(usual.String(), "--keep=14") || usual.String() != bare.String() {
		t.Errorf("got %s, and without the defaults %s", usual, bare)
	}
}

func TestBackupJob(t *testing.T) {
	k, _, _ := installSecured(t)
	k.runJob(t)
	k.pods[0].names = append(k.pods[0].names, "rlserver-admin.limits.svc")
	pod := k.manifest[backupJob].at("spec.jobTemplate.spec.template.spec")
	c := k.newContainer(t, k.image, "backup")
	k.prepare(t, c, pod, pod.at("containers.0"))
	volume := filepath.Join(c.root, pod.at("containers.0.volumeMounts").named("backups").text("mountPath"))
	output(t, exec.Command("install", "-d", "-m", "2775", "-g", pod.text("securityContext.fsGroup"), volume))

	var written []string
	for i := range 3 {
		printed := output(t, c.command(slices.Concat(k.image.entrypoint, c.args)))
		path, _, ok := strings.Cut(printed, ": 2 policies, 2 domains")
		if !ok {
			t.Fatalf("the job printed %s", printed)
		}
		// A backup in the same second would get the same name.
		written = append(written, fmt.Sprintf("%s/rlserver/rlserver-202%d0101T000000Z.backup", volume, i))
		must(t, os.Rename(filepath.Join(c.root, path), written[i]))
	}
	kept, err := filepath.Glob(volume + "/rlserver/*")
	must(t, err)
	if !slices.Equal(kept, written[1:]) {
		t.Fatalf("the job wrote %s, and kept %s", written, kept)
	}

	// The manual restores with the same pod and flags.
	flags, file := c.args[1:len(c.args)-2], strings.TrimPrefix(kept[1], c.root)
	output(t, c.command(slices.Concat(k.image.entrypoint, []string{"restore"}, flags, []string{file})))
}
