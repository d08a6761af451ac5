package setup

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"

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
func addSecrets(out *output, rand io.Reader) ([]user, error) {
	secrets := map[string]string{}
	for _, name := range secretNames() {
		secret, err := randomHex(rand, secretBytes)
		if err != nil {
			return nil, err
		}
		out.add(secretFile(name), secret+"\n")
		secrets[name] = secret
	}
	users := allUsers()
	for i := range users {
		users[i].passwords = []string{secrets[users[i].Name]}
	}
	return users, nil
}

// readUsers returns the users with the passwords in the operator's folder. Only the first run creates secrets.
func readUsers(out *output, r Request) ([]user, error) {
	if out.isNew && len(r.Change)+len(r.DropOld) > 0 {
		return nil, fmt.Errorf("--change and --drop-old need the directory of an earlier run, but %s is new", out.dir)
	}
	if out.isNew {
		return addSecrets(out, r.Rand)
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

func randomHex(rand io.Reader, bytes int) (string, error) {
	random := make([]byte, bytes)
	_, err := io.ReadFull(rand, random)
	return hex.EncodeToString(random), err
}

func digest(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }
