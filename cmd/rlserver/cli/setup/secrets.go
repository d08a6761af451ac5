package setup

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/node/config"
)

const (
	secretSuffix = ".secret"
	secretBytes  = 32
	proxyRights  = "~* +@decide -rl.refund -rl.allow -cl.throttle"

	// A library also shows a bucket, and reads the policies for its fallback and its leases.
	appRights = "~* +@decide +rl.inspect +rl.policy.list +rl.policy.get"

	// A backup needs the category @admin, but none of its commands that change something.
	backupRights = "~* +@admin -acl -client -config -del -unlink -flushall -flushdb -latency -slowlog -shutdown -rl.save " +
		"-rl.reset -rl.grant -rl.policy.set -rl.policy.del -rl.client.set -rl.client.del -rl.node.add -rl.node.remove " +
		"-rl.node.promote -rl.node.drain -rl.node.undrain -rl.node.forcewithdraw -rl.slot.move -rl.slot.rebalance"
)

type user struct {
	Name, Rights, Job string

	passwords []string // the one in use comes first
}

func allUsers() []user {
	return []user{
		{Name: "admin", Rights: "~* +@all", Job: "Operators may do everything."},
		{Name: "proxy", Rights: proxyRights, Job: "The proxy sends checks, and cannot refund units."},
		{Name: "app", Rights: appRights, Job: "Applications send checks and refunds."},
		{Name: "monitor", Rights: "+@read", Job: "Prometheus reads the metrics."},
		{Name: "backup", Rights: backupRights, Job: "The timer makes backups."},
	}
}

// Digests returns the passwords as an ACL file stores them.
func (u user) Digests() (digests []string) {
	for _, password := range u.passwords {
		digests = append(digests, digest(password))
	}
	return digests
}

func secretFile(name string) string { return operatorFolder + "/" + name + secretSuffix }

// secretNames returns the secrets of the bus, and the users, each of which has a password.
func secretNames() []string {
	names := []string{"cluster", "gateway"}
	for _, u := range allUsers() {
		names = append(names, u.Name)
	}
	return names
}

// addSecrets adds all secrets to a new output, and returns the users with their passwords.
func addSecrets(out *output) []user {
	secrets := map[string]string{}
	for _, name := range secretNames() {
		secrets[name] = randomHex(secretBytes)
		out.add(secretFile(name), secrets[name]+"\n")
	}
	users := allUsers()
	for i := range users {
		users[i].passwords = []string{secrets[users[i].Name]}
	}
	return users
}

// readUsers returns the users with the passwords in the operator's folder. Only the first run creates secrets.
func readUsers(out *output, r Request) ([]user, error) {
	if out.isNew && len(r.Change)+len(r.DropOld) > 0 {
		return nil, fmt.Errorf("--change and --drop-old need the directory of an earlier run, but %s is new", out.dir)
	}
	if out.isNew {
		return addSecrets(out), nil
	}
	changed, err := changeSecrets(out, r)
	if err != nil {
		return nil, err
	}
	users := allUsers()
	for i := range users {
		passwords, warnings, err := config.ReadSecrets(out.path(secretFile(users[i].Name)))
		if err != nil {
			return nil, explainMissing(err)
		}
		if values, ok := changed[users[i].Name]; ok {
			passwords = values
		}
		users[i].passwords = passwords
		out.warnings = append(out.warnings, warnings...)
	}
	return users, nil
}

func randomHex(bytes int) string {
	random := make([]byte, bytes)
	_, _ = rand.Read(random) // it never fails
	return hex.EncodeToString(random)
}

func digest(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// A secret changes in three rounds, and its file in the operator's folder says in which one it is:
//
//	1  OLD, also-accept NEW, and a swapNote   after --change
//	2  NEW, also-accept OLD                   after a second --change, which the script deploy runs
//	3  NEW                                    after --drop-old
const (
	alsoAccept = "\nalso-accept "

	deployScript = "deploy"

	// stampFile has the stamp of the last run of deploy that has reached every machine.
	stampFile = operatorFolder + "/deployed"
)

// swapNote names the new value, so that the note is void once somebody has swapped the lines by hand.
func swapNote(value string) string {
	return "\n# The next round puts the value with the SHA-256 " + digest(value) + " first.\n"
}

// rounds says where the changes of the secrets stand.
type rounds struct {
	Stamp         string   // differs for other secrets or other machines
	First, Second []string // the names of the secrets in these rounds
}

func readRounds(out *output) (r rounds, _ error) {
	all := fmt.Sprintln(out.record.Hosts, out.record.Proxy, out.record.ProxyHosts)
	for _, name := range secretNames() {
		text, err := out.source(name + secretSuffix)
		if err != nil {
			return r, err
		}
		all += digest(text)
		_, rest, hasSeveral := strings.Cut(text, alsoAccept)
		second, _, _ := strings.Cut(rest, "\n")
		if strings.Contains(text, swapNote(second)) {
			r.First = append(r.First, name)
		} else if hasSeveral {
			r.Second = append(r.Second, name)
		}
	}
	r.Stamp = digest(all)
	return r, nil
}

// changeSecrets takes the request's secrets to their next round, and returns their new values by name.
func changeSecrets(out *output, r Request) (map[string][]string, error) {
	before, err := readRounds(out)
	if err != nil {
		return nil, err
	}
	stamp, _ := out.read(stampFile) // without it, no round counts as installed
	isDeployed := strings.TrimSpace(stamp) == before.Stamp

	changed := map[string][]string{}
	for _, name := range slices.Concat(r.Change, r.DropOld) {
		if !slices.Contains(secretNames(), name) {
			return nil, fmt.Errorf("--change and --drop-old take %s, got %q", strings.Join(secretNames(), ", "), name)
		}
		if changed[name] != nil {
			return nil, fmt.Errorf("the secret %s is named twice: take one round at a time", name)
		}
		values, _, err := config.ReadSecrets(out.path(secretFile(name)))
		if err != nil {
			return nil, err
		}
		drop, awaitsSwap, note := slices.Contains(r.DropOld, name), slices.Contains(before.First, name), "\n"
		switch {
		case drop && len(values) == 1:
			return nil, fmt.Errorf("the secret %[1]s has no old value to drop: begin with --change %[1]s", name)
		case len(values) == 1:
			value := randomHex(secretBytes)
			values, note = append(values, value), swapNote(value)
		case !isDeployed, drop && awaitsSwap:
			return nil, fmt.Errorf("not every machine has the last round of the secret %s: first run %s\n"+
				"An edited secret or other hosts need a run of rlserver init without --change and --drop-old before that", name, out.deployCommand())
		case drop:
			out.dropped = append(out.dropped, values[1:]...)
			values = values[:1]
			out.warnings = append(out.warnings, "once this is installed, whoever still uses the old value of "+name+
				" is refused. Envoy and applications use it until you restart them with the new one. rlserver status lists such callers")
		case awaitsSwap:
			values[0], values[1] = values[1], values[0]
		default:
			return nil, fmt.Errorf("the secret %[1]s still has an old value: first finish that change with --drop-old %[1]s", name)
		}
		changed[name] = values
		out.add(secretFile(name), strings.Join(values, alsoAccept)+note)
	}
	return changed, nil
}

// checkEdited refuses a run after which an edited file would log in with a secret that nobody accepts.
func (o *output) checkEdited(proxy user) error {
	for _, name := range o.edited {
		text, _ := o.read(name) // derive has read it
		isStale := slices.ContainsFunc(o.dropped, func(old string) bool { return strings.Contains(text, old) })
		for _, login := range regexp.MustCompile(`Basic cHJveHk6([\w+/=]+)`).FindAllStringSubmatch(text, -1) { // "proxy:"
			password, _ := base64.StdEncoding.DecodeString(login[1])
			isStale = isStale || !slices.Contains(proxy.passwords, string(password))
		}
		if isStale {
			_ = os.Remove(o.path(stampFile)) // the machines have that file too, so the last round has not reached them
			return fmt.Errorf("%s, which you have edited, still has an old secret that would be refused. Move the file away. "+
				"Run rlserver init without --drop-old, and with the flags that replace your edits, such as "+
				"--api-key-header Authorization. Make any other edits in the new file, and run %s", o.path(name), o.deployCommand())
		}
	}
	return nil
}

func (o *output) deployCommand() string {
	return "sh " + quoteShell(o.path(operatorFolder+"/"+deployScript))
}
