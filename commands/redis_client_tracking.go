package commands

import "github.com/rlserver/rlserver/decide"

// tracking holds the options of CLIENT TRACKING. Some clients do not start without this command. No
// key can be cached by a client, so the server never sends invalidations.
type tracking struct{ on, bcast, optin, optout, noloop bool }

// runClientTracking implements CLIENT TRACKING ON|OFF [BCAST] [OPTIN] [OPTOUT] [NOLOOP].
func runClientTracking(c *Call) error {
	requested := tracking{on: equalFold(c.Args[2], "ON")}
	if !requested.on && !equalFold(c.Args[2], "OFF") {
		return errSyntax
	}
	for _, word := range c.Args[3:] {
		switch {
		case equalFold(word, "BCAST"):
			requested.bcast = true
		case equalFold(word, "OPTIN"):
			requested.optin = true
		case equalFold(word, "OPTOUT"):
			requested.optout = true
		case equalFold(word, "NOLOOP"):
			requested.noloop = true
		case equalFold(word, "REDIRECT"), equalFold(word, "PREFIX"):
			return errorf("CLIENT TRACKING with %s is not supported: nothing is ever invalidated here", decide.Quote(word))
		default:
			return errSyntax
		}
	}
	if requested.on {
		if err := requested.validate(c.tracking); err != nil {
			return err
		}
	} else {
		requested = tracking{}
	}
	c.tracking = requested
	return c.ok()
}

// validate returns the Redis error if t's options conflict with each other, or with the
// connection's previous options.
func (t tracking) validate(before tracking) error {
	switch {
	case before.on && t.bcast != before.bcast:
		return replyError("ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.")
	case t.bcast && (t.optin || t.optout):
		return replyError("ERR OPTIN and OPTOUT are not compatible with BCAST")
	case t.optin && t.optout:
		return replyError("ERR You can't specify both OPTIN mode and OPTOUT mode")
	case t.optin && before.optout, t.optout && before.optin:
		return replyError("ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.")
	}
	return nil
}

func runClientTrackingInfo(c *Call) error {
	t := c.tracking
	flags := namesOfSet([]namedFlag{
		{"on", t.on}, {"off", !t.on}, {"bcast", t.bcast}, {"optin", t.optin}, {"optout", t.optout}, {"noloop", t.noloop},
	})
	c.W.Map(3)
	c.field("flags").Set(len(flags))
	for _, f := range flags {
		c.W.BulkString(f)
	}
	c.field("redirect").Int(t.redirect())
	var prefixes []string
	// In broadcast mode, report one tracked key prefix: the empty one, which matches every key.
	if t.bcast {
		prefixes = []string{""}
	}
	c.field("prefixes").Strings(prefixes...)
	return nil
}

// redirect returns the reply to CLIENT GETREDIR: 0 (no redirection), or -1 if tracking is off.
func (t tracking) redirect() int64 {
	if t.on {
		return 0
	}
	return -1
}

// runClientCaching implements CLIENT CACHING YES|NO.
func runClientCaching(c *Call) error {
	yes, no, t := equalFold(c.Args[2], "YES"), equalFold(c.Args[2], "NO"), c.tracking
	switch {
	case !t.on:
		return replyError("ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled")
	case yes && !t.optin:
		return replyError("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	case no && !t.optout:
		return replyError("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
	case !yes && !no:
		return errSyntax
	}
	return c.ok()
}
