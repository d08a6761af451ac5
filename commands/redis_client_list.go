package commands

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/resp"
)

func runClientInfo(c *Call) error {
	me := c.S.Info()
	me.LastAt = c.Now
	c.W.Verbatim(c.clientLine(me) + "\n")
	return nil
}

// runClientList implements CLIENT LIST [TYPE type | ID id [id ...]].
func runClientList(c *Call) error {
	keep := func(resp.ClientInfo) bool { return true }
	switch words := c.Args[2:]; {
	case len(words) == 0:
	case len(words) == 2 && equalFold(words[0], "TYPE"):
		ofType, err := clientType(words[1])
		if err != nil {
			return err
		}
		keep = ofType
	case len(words) > 1 && equalFold(words[0], "ID"):
		wanted := make(map[int64]bool, len(words)-1)
		for _, word := range words[1:] {
			id, ok := parseInt(word)
			if !ok {
				return replyError("ERR Invalid client ID")
			}
			wanted[id] = true
		}
		keep = func(i resp.ClientInfo) bool { return wanted[i.ID] }
	default:
		return errSyntax
	}
	infos := slices.DeleteFunc(c.d.cfg.Server.Clients(), func(i resp.ClientInfo) bool { return !keep(i) })
	slices.SortFunc(infos, func(a, b resp.ClientInfo) int { return int(a.ID - b.ID) })
	var lines strings.Builder
	for _, info := range infos {
		lines.WriteString(c.clientLine(info) + "\n")
	}
	c.W.Verbatim(lines.String())
	return nil
}

// clientType returns the connection filter for a TYPE option. The types master and replica match no
// connection.
func clientType(word []byte) (func(resp.ClientInfo) bool, error) {
	switch strings.ToLower(string(word)) {
	case "normal":
		return func(i resp.ClientInfo) bool { return i.Channels+i.Patterns == 0 }, nil
	case "pubsub":
		return func(i resp.ClientInfo) bool { return i.Channels+i.Patterns > 0 }, nil
	case "master", "replica", "slave":
		return func(resp.ClientInfo) bool { return false }, nil
	}
	return nil, replyError("ERR Unknown client type '" + truncateArg(word, 128) + "'")
}

// clientLine formats one line of CLIENT LIST. Fields that do not apply to rlserver have constant
// values, because tools expect them.
func (c *Call) clientLine(i resp.ClientInfo) string {
	seconds := func(since int64) int64 { return max(c.Now-since, 0) / second }
	flags := "N"
	if i.Channels+i.Patterns > 0 {
		flags = "P"
	}
	queued := -1
	if i.InMulti {
		queued = i.Queued
	}
	return fmt.Sprintf("id=%d addr=%s laddr=%s fd=-1 name=%s age=%d idle=%d flags=%s db=0 sub=%d psub=%d ssub=0 multi=%d "+
		"qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 tot-mem=0 events=r cmd=%s user=%s redir=-1 resp=%d lib-name=%s lib-ver=%s",
		i.ID, i.RemoteAddr, i.LocalAddr, i.Name, seconds(i.CreatedAt), seconds(i.LastAt), flags, i.Channels, i.Patterns,
		queued, cmp.Or(i.Last, "NULL"), i.User, max(i.Proto, 2), i.LibName, i.LibVer)
}

// runClientKill implements both forms of CLIENT KILL:
//
//	CLIENT KILL addr
//	CLIENT KILL [ID n] [ADDR a] [LADDR a] [USER u] [TYPE t] [MAXAGE s] [SKIPME yes|no]
func runClientKill(c *Call) error {
	if len(c.Args) == 3 {
		addr := string(c.Args[2])
		if c.kill(func(i resp.ClientInfo) bool { return i.RemoteAddr == addr }) == 0 {
			return replyError("ERR No such client")
		}
		return c.ok()
	}
	words := c.Args[2:]
	if len(words)%2 != 0 {
		return errSyntax
	}
	var filters []func(resp.ClientInfo) bool
	skipMe := true
	for ; len(words) > 0; words = words[2:] {
		if equalFold(words[0], "SKIPME") {
			skipMe = equalFold(words[1], "YES")
			if !skipMe && !equalFold(words[1], "NO") {
				return errSyntax
			}
			continue
		}
		filter, err := c.killFilter(words[0], words[1])
		if err != nil {
			return err
		}
		filters = append(filters, filter)
	}
	me := c.S.ID()
	c.W.Int(c.kill(func(i resp.ClientInfo) bool {
		if skipMe && i.ID == me {
			return false
		}
		return !slices.ContainsFunc(filters, func(filter func(resp.ClientInfo) bool) bool { return !filter(i) })
	}))
	return nil
}

// killFilter returns the connection filter for one option of CLIENT KILL.
func (c *Call) killFilter(option, word []byte) (func(resp.ClientInfo) bool, error) {
	value := string(word)
	switch strings.ToUpper(string(option)) {
	case "ID":
		id, ok := parseInt(word)
		if !ok || id < 1 {
			return nil, replyError("ERR client-id should be greater than 0")
		}
		return func(i resp.ClientInfo) bool { return i.ID == id }, nil
	case "ADDR":
		return func(i resp.ClientInfo) bool { return i.RemoteAddr == value }, nil
	case "LADDR":
		return func(i resp.ClientInfo) bool { return i.LocalAddr == value }, nil
	case "USER":
		if !slices.Contains(c.d.cfg.Users().Names(), value) {
			return nil, replyError("ERR No such user '" + truncateArg(word, 128) + "'")
		}
		return func(i resp.ClientInfo) bool { return i.User == value }, nil
	case "TYPE":
		return clientType(word)
	case "MAXAGE":
		age, ok := parseInt(word)
		if !ok {
			return nil, replyError("ERR maxage is not an integer or out of range")
		}
		if age < 1 {
			return nil, replyError("ERR maxage should be greater than 0")
		}
		return func(i resp.ClientInfo) bool { return (c.Now-i.CreatedAt)/second >= age }, nil
	}
	return nil, errSyntax
}

// kill closes the matching connections and returns their number. If the caller's own connection
// matches, it closes after the reply.
func (c *Call) kill(match func(resp.ClientInfo) bool) int64 {
	me := c.S.ID()
	n := int64(c.d.cfg.Server.Kill(func(i resp.ClientInfo) bool { return i.ID != me && match(i) }))
	if match(c.S.Info()) {
		c.S.Close()
		n++
	}
	return n
}
