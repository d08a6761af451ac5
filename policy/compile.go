package policy

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/limit"
)

// Limits on the size of policies.
const (
	MaxName     = 128 // bytes of a policy's name
	MaxValue    = 512 // bytes of a client, a tier or the pattern of an attribute
	maxEndpoint = 512 // bytes of an endpoint's pattern
	maxSegments = 32  // path segments of an endpoint's pattern
	maxAttrs    = 16  // different names in a policy's Attrs, and also in its Per
	MaxAttrName = 64  // bytes of an attribute's name
	MaxScope    = 64  // bytes of a scope's name
	MaxPriority = 1_000_000_000

	MaxCombinations = 100_000   // ways to choose one value from each list of a policy
	maxListed       = 1_000_000 // combinations of all policies in a View that have a list
)

// maxRefillAfterLoss is the longest refill time, in nanoseconds, that ONLOSS empty accepts without
// FORCE. The refill time is how long an empty bucket takes to become full.
const maxRefillAfterLoss = 3600 * 1_000_000_000

// Compile validates and normalizes a new policy. Errors have type *Error and name the invalid
// option and its allowed values.
func Compile(p Policy, bounds limit.Bounds) (*Rule, error) {
	p.Block = p.Block && !p.onlyOverage()
	lacksLimit, lacksWindow := p.Limit == 0 && !p.onlyOverage(), p.Window == 0 && p.Months == 0
	if p.onlyOverage() && lacksWindow {
		return nil, invalidf("WINDOW", "must be given with OVERAGE, and be 1d or more")
	}
	if p.HasBuckets() && p.Price == 0 && (lacksLimit || lacksWindow) {
		// COST 5 without a limit was meant as a price, so that error helps more.
		return nil, cmp.Or(checkCost(p.Cost), invalidf("LIMIT", "and WINDOW must be given and greater than 0"))
	}
	for _, text := range p.EndpointValues() {
		if rest := withWildcards(text); routeParameter.MatchString(rest) {
			return nil, aboutValue(invalidf("ENDPOINT", "cannot have a parameter in this form; write %s for %s",
				quote(suggestedPath(rest)), quote(text)), text)
		}
	}
	r, err := Recompile(p, bounds)
	if err != nil {
		return nil, err
	}
	for _, x := range r.list(attrEndpoint) {
		if x.endpoint.method == headMethod {
			return nil, aboutValue(invalidf("ENDPOINT", "cannot name HEAD: policies for GET also apply to HEAD; got %s", quote(x.text)), x.text)
		}
	}
	return r, nil
}

// Recompile is like Compile for a policy that is already stored. It accepts policies that earlier
// releases accepted, because all nodes must load the same set. Such a policy may name the method
// HEAD, and then matches no request, or have a parameter such as {name}.json, which is compared literally.
func Recompile(p Policy, bounds limit.Bounds) (*Rule, error) {
	if err := checkText("name", p.Name, 1, MaxName); err != nil {
		return nil, err
	}
	if p.Months < 0 || p.Months > calendar.MaxMonths {
		return nil, invalidf("WINDOW", "must be 1 to %d months, got %d", calendar.MaxMonths, p.Months)
	}
	if p.Months != 0 {
		p.Window = calendar.Months(p.Months).Length
	}
	if p.Algorithm == limit.Concurrency && p.Burst != 0 {
		return nil, invalidf("BURST", "cannot be used with ALGO concurrency, where LIMIT is the units in use at once; got %d", p.Burst)
	}
	if p.Window%limit.MinWindow != 0 {
		return nil, invalidf("WINDOW", "must be whole milliseconds, got %d ns", p.Window)
	}
	p.HasPrice = p.HasPrice || p.Price != 0
	p.Block = p.Block && !p.onlyOverage()
	r := &Rule{Policy: p}
	var err error
	switch {
	case p.HasPrice:
		err = checkPrice(&p)
	case p.Exempt:
		err = checkExemption(&p)
	case p.Block:
		err = checkBlock(&p)
	case p.onlyOverage(): // compileOverage sets the limit and the capacity
		r.Spec, err = bounds.Spec(p.Algorithm, 1, p.Window, 0)
	default:
		r.Spec, err = bounds.Spec(p.Algorithm, p.Limit, p.Window, p.Burst)
	}
	if arg, ok := errors.AsType[*limit.ArgError](err); ok {
		return nil, &Error{Word: strings.ToUpper(arg.Arg), Msg: arg.Msg}
	} else if err != nil {
		return nil, err
	}
	for _, step := range []func(*Rule) error{
		compileCalendar, compileCost, compileConditions, compilePer, compileFair, compileTarget, compilePrefixes,
		compileScope, compileFailure, compilePenalty, compileExpires, compileBucket, compilePrefetch, compileOverage,
	} {
		if err := step(r); err != nil {
			return nil, err
		}
	}
	r.compileKeys()
	r.compileRef()
	r.kind = r.kindOfLimit()
	r.typos = slices.Concat(r.findTypos(), r.findHints(), r.fairWarnings())
	return r, nil
}

func compileCost(r *Rule) error { return checkCost(r.Cost) }

// checkCost validates COST, which must name a custom attribute. It refuses a number, because the
// policy's author probably meant a price.
func checkCost(name string) error {
	const allowed = "must be price, or the name of an attribute that requests pass with ATTR, such as tokens; got %s"
	switch {
	case name == "":
		return nil
	case name == attrClient, name == attrTier, name == attrEndpoint:
		return invalidf("COST", allowed, quote(name))
	case strings.Trim(name, "0123456789.") == "":
		return invalidf("COST", allowed+". A policy with PRICE sets a fixed cost", quote(name))
	}
	return checkAttrName("COST", name)
}

// compilePer validates PER and normalizes its default, client, to nil.
func compilePer(r *Rule) error {
	if r.Per == nil || len(r.Per) == 1 && r.Per[0] == attrClient {
		r.Per = nil
		return nil
	}
	r.Per = slices.Clone(r.Per)
	return checkAttrNames("PER", r.Per)
}

func checkAttrNames(word string, names []string) error {
	if len(names) > maxAttrs {
		return invalidf(word, "may name at most %d attributes, got %d", maxAttrs, len(names))
	}
	for i, name := range names {
		if err := checkAttrName(word, name); err != nil {
			return err
		}
		if slices.Contains(names[:i], name) {
			return invalidf(word, "names %s twice", name)
		}
	}
	return nil
}

func compileScope(r *Rule) error {
	if r.Scope == DefaultScope && !r.Exempt {
		r.Scope = ""
	}
	if err := checkText("SCOPE", r.Scope, 0, MaxScope); err != nil {
		return err
	}
	if r.Priority < -MaxPriority || r.Priority > MaxPriority {
		return invalidf("PRIORITY", "must be an integer between %d and %d, got %d", -MaxPriority, MaxPriority, r.Priority)
	}
	return nil
}

// compileFailure validates ONERROR, ONLOSS and MODE.
func compileFailure(r *Rule) error {
	switch {
	case r.OnError > OnErrorError:
		return invalidf("ONERROR", "must be one of %s", joinChoices(onErrors()))
	case r.OnLoss > OnLossEmpty:
		return invalidf("ONLOSS", "must be one of %s", joinChoices(onLosses()))
	case r.Mode > Off:
		return invalidf("MODE", "must be one of %s", joinChoices(modes()))
	case r.OnLoss == OnLossEmpty && !r.Force:
		// ONLOSS empty empties buckets after a data loss. Require FORCE if refilling takes over an hour.
		spec := r.Spec
		// Ignore the calendar, so that the refill time is a whole window and not the rest of one.
		spec.Calendar = nil
		spent := limit.Spent(spec, 0)
		if refill := limit.FullIn(spec, &spent, 0); refill > maxRefillAfterLoss {
			return invalidf("ONLOSS", "empty would deny for up to %s after a loss, more than an hour: add FORCE to accept that, or use ONLOSS keep",
				limit.FormatWindow(refill/1_000_000_000*1_000_000_000))
		}
	}
	return nil
}

// parseDuration parses a duration in the syntax of WINDOW, without months. It returns nanoseconds.
func parseDuration(text []byte) (int64, bool) {
	period, ok := calendar.ParsePeriod(string(text))
	return period.Length, ok && period.Months == 0
}

// checkDuration returns an error unless d is 0 or a result of parseDuration.
func checkDuration(word string, d int64) error {
	if d < 0 || d > limit.MaxWindow || d%limit.MinWindow != 0 {
		return invalidf(word, "must be 1ms to 366d in whole milliseconds, got %d ns", d)
	}
	return nil
}

// checkText returns an error unless text is lo to hi bytes of printable UTF-8. Policies must be
// printable because they appear in files, web pages and logs.
func checkText(word, text string, lo, hi int) error {
	if len(text) < lo || len(text) > hi {
		return invalidf(word, "must be %d to %d bytes, got %d", lo, hi, len(text))
	}
	if !utf8.ValidString(text) {
		return invalidf(word, "must be UTF-8 text, got %s", quote(text))
	}
	if i := strings.IndexFunc(text, func(c rune) bool { return !unicode.IsPrint(c) }); i >= 0 {
		return invalidf(word, "must contain only printable characters, got %s", quote(text))
	}
	return nil
}

// checkAttrName validates an attribute name. The character set is restricted so that every name
// can appear in the comma-separated list of PER.
func checkAttrName(word, name string) error {
	if isAttrName(name) {
		return nil
	}
	return invalidf(word, "names are 1 to %d letters, digits, - _ and ., a letter or digit first; got %s%s",
		MaxAttrName, quote(name), spellingOfName(word, name))
}

func isAttrName(name string) bool {
	ok := name != "" && len(name) <= MaxAttrName
	for i := range len(name) {
		c := name[i]
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		ok = ok && (letter || i > 0 && (c == '-' || c == '_' || c == '.'))
	}
	return ok
}

// spellingOfName returns the end of the error about a name such as query.user[email], or "".
func spellingOfName(word, name string) string {
	parts := strings.FieldsFunc(name, func(c rune) bool { return strings.ContainsRune(`.[]'":$`, c) })
	if dotted := strings.Join(parts, "."); isAttrName(dotted) {
		return "; did you mean " + dotted + "?"
	}
	if isOneOf(word, "PER", "FAIR") && strings.ContainsAny(name, " +&;|") {
		return "; separate several names with commas"
	}
	return ""
}

// Check returns an *Error if adding r would give the view more than ScopeLimit scopes, or its lists more
// than maxListed combinations. Exemptions and prices do not count as scopes. It also fails if r disagrees with the
// policies whose buckets it would share.
func (v *View) Check(r *Rule) error {
	return cmp.Or(v.census.checkRoom(r, v.Get(r.Name)), r.checkSharing(v.sharer(r.BucketName(), r.Name)), v.checkFairBursts(r))
}

// compilePenalty validates PENALTY.
func compilePenalty(r *Rule) error {
	if r.Penalty != 0 && r.Algorithm == limit.Concurrency {
		return invalidf("PENALTY", "cannot be used with ALGO concurrency, where a denial only means that earlier requests are still running")
	}
	return checkDuration("PENALTY", r.Penalty)
}

// Bounds on a policy with PREFETCH.
const (
	maxPrefetchWindow = int64(time.Minute)
	// prefetchParts is how many times a request's cost must fit into the burst for it to use prefetched units.
	prefetchParts = 100
)

// Prefetches reports whether a request with this cost may use units that were charged in advance.
func (r *Rule) Prefetches(cost int64) bool {
	return r.Prefetch && cost > 0 && cost <= r.Spec.Burst/prefetchParts
}

// compilePrefetch refuses PREFETCH where it would have no effect, or would break the promise of another option.
func compilePrefetch(r *Rule) error {
	switch {
	case !r.Prefetch:
		return nil
	case r.Algorithm != limit.TokenBucket:
		return invalidf("PREFETCH", "needs ALGO token-bucket, got %s", r.Algorithm)
	case r.Window > maxPrefetchWindow:
		return invalidf("PREFETCH", "needs a WINDOW of at most 1m, got %s", r.WindowText())
	case r.Spec.Burst < prefetchParts:
		return invalidf("PREFETCH", "needs a BURST, which is LIMIT by default, of at least %d; got %d", prefetchParts, r.Spec.Burst)
	case r.Penalty != 0:
		return invalidf("PREFETCH", "cannot be used with PENALTY, because units that nobody has used could start the penalty")
	case r.Strict():
		return invalidf("PREFETCH", "cannot be used with ONLOSS empty, because it lets a burst exceed the limit")
	case r.Mode == Shadow:
		return invalidf("PREFETCH", "cannot be used with MODE shadow, for which no request waits")
	}
	return nil
}

// checkAttrValue is checkText for the value of the named attribute. Its error does not quote a secret.
func checkAttrValue(word, name, value string, least int) error {
	err := checkText(word, value, least, MaxValue)
	if err != nil && input.IsSecret(name) {
		return invalidf(word, "must be %d to %d bytes of printable text, got %d bytes that may be a secret",
			least, MaxValue, len(value))
	}
	return err
}
