package commands

import (
	"slices"
	"strings"
)

// runCommandDocs implements COMMAND DOCS [name ...].
func runCommandDocs(c *Call) error {
	known := slices.DeleteFunc(c.requestedCommands(), func(e *entry) bool { return e == nil })
	c.W.Map(len(known))
	for _, e := range known {
		c.W.BulkString(e.fullName)
		c.document(e)
	}
	return nil
}

// document writes the COMMAND DOCS map of one command.
func (c *Call) document(e *entry) {
	w := c.W
	w.Map(4 + int(bit(e.group.native())+bit(len(e.Args) > 0)+bit(len(e.Sub) > 0)))
	c.field("summary").BulkString(e.Summary)
	c.field("since").BulkString(e.Since)
	if e.group.native() {
		c.field("group").BulkString("module")
		c.field("module").BulkString(moduleName)
	} else {
		c.field("group").BulkString(string(e.group))
	}
	c.field("complexity").BulkString(e.Complexity)
	if len(e.Args) > 0 {
		c.field("arguments").Array(len(e.Args))
		for i := range e.Args {
			c.documentArg(&e.Args[i])
		}
	}
	if len(e.Sub) > 0 {
		c.field("subcommands").Map(len(e.Sub))
		for i := range e.Sub {
			sub := e.sub[e.Sub[i].Name]
			w.BulkString(sub.fullName)
			c.document(sub)
		}
	}
}

func (c *Call) documentArg(a *Arg) {
	w := c.W
	var flags []string
	if a.Optional {
		flags = append(flags, "optional")
	}
	if a.Multiple {
		flags = append(flags, "multiple")
	}
	w.Map(2 + int(bit(a.Type == typeKey)+bit(a.Token != "")+bit(len(flags) > 0)+bit(len(a.Choices) > 0)))
	c.field("name").BulkString(a.Name)
	c.field("type").BulkString(string(a.Type))
	if a.Type == typeKey {
		c.field("key_spec_index").Int(0)
	}
	if a.Token != "" {
		c.field("token").BulkString(a.Token)
	}
	if len(flags) > 0 {
		w.BulkString("flags")
		c.writeFlags(flags)
	}
	if len(a.Choices) > 0 {
		c.field("arguments").Array(len(a.Choices))
		for _, choice := range a.Choices {
			c.documentArg(&Arg{Name: strings.ToLower(choice), Type: typeToken, Token: choice})
		}
	}
}
