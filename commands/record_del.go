package commands

import (
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/policy"
)

func recordDelCommand() Command {
	return Command{
		Name: "rl.client.del", Aliases: []string{"rl.clientdel"}, Group: groupRecords, Since: "0.3.0",
		Summary:    "Deletes a client's record, and so revokes its API keys.",
		Complexity: "O(log n) in the records, plus a Raft commit",
		Flags:      flagWrite | flagNames, Keys: oneKey(), Category: sharedCategory("rl.client.del"),
		Args:  []Arg{{Name: "name", Type: typeKey}, ifVersionArg()},
		Reply: "1, or 0 if the client had no record",
		Help: []string{
			"IFVERSION deletes the record only if its current version is `version`.",
			"The client's buckets and grants remain.",
		},
		Run: runRecordDel,
	}
}

func runRecordDel(c *Call) error {
	name, ifVersion, err := c.readDeletion()
	if err != nil {
		return err
	}
	change := policy.RecordChange{Name: name, IfVersion: ifVersion, Delete: true}
	c.changeRecord(&change, func(result ops.ChangedRecord) { c.W.Int(bit(result.Existed)) })
	return nil
}
