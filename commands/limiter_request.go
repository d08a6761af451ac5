package commands

import (
	"cmp"
	"math/bits"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// form is how a command takes a set of the fields of a request.
type form struct {
	args, options []*decide.Field
	words         []string // of the options
}

// The forms of RL.ALLOW, of a request for the policies, and of the words that select a key's or a policy's bucket.
var (
	allowForm  = newForm(decide.FieldsOf(decide.InAllow))                    //nolint:gochecknoglobals // a read-only table
	checkForm  = newForm(decide.FieldsOf(decide.InCheck))                    //nolint:gochecknoglobals // a read-only table
	limitForm  = newForm(decide.FieldsOf(decide.InRefundLimit))              //nolint:gochecknoglobals // a read-only table
	policyForm = newForm(decide.FieldsOf(decide.InRefund).At(decide.Option)) //nolint:gochecknoglobals // a read-only table
)

// decideForm is the form of RL.CHECK. Its further option concerns only the RESP reply.
var decideForm = newForm(decide.FieldsOf(decide.InCheck), &decide.Field{ //nolint:gochecknoglobals // a read-only table
	Word: "WITHALGO", Flag: func(r *decide.Request) *bool { return &r.WithAlgo },
})

func newForm(fields decide.FieldSet, more ...*decide.Field) *form {
	options := fields.At(decide.Option)
	f := &form{args: slices.Collect((fields &^ options).All()), options: append(slices.Collect(options.All()), more...)}
	for _, option := range f.options {
		f.words = append(f.words, option.Word)
	}
	return f
}

// declare returns the arguments for Command.Args.
func (f *form) declare() (args []Arg) {
	for _, field := range slices.Concat(f.args, f.options) {
		arg := Arg{Name: cmp.Or(field.Value, strings.ToLower(field.Word)), Type: typeString, Multiple: field.Attrs}
		arg.Optional = field.Place == decide.Option || field.Place == decide.Optional
		if field.Place == decide.Option {
			arg.Token = field.Word
		}
		switch {
		case field.Place == decide.Key:
			arg.Type = typeKey
		case field.Number != nil:
			arg.Type = typeInteger
		case field.Flag != nil:
			arg.Type = typeToken
		}
		args = append(args, arg)
	}
	return args
}

// fieldHelp returns the lines of help that the fields have.
func fieldHelp(fields decide.FieldSet) (lines []string) {
	for field := range fields.All() {
		if field.Help != "" {
			lines = append(lines, field.Help)
		}
	}
	return lines
}

// request reads the remaining arguments into the empty req. The command's arity ensures that the
// required ones are there.
func (r *reader) request(f *form, req *decide.Request) {
	req.Charge.Cost = 1
	for _, field := range f.args {
		if !r.more() || field.Place == decide.Optional && !r.isNumber() {
			break
		}
		r.store(field, r.take(field.Word), req)
	}
	for r.more() && r.option(f.words...) != "" {
		switch field := f.options[bits.TrailingZeros64(r.last)]; {
		case field.Flag != nil:
			*field.Flag(req) = true
		case field.Attrs:
			r.attr(&req.About)
		default:
			r.store(field, r.take(field.Word), req)
		}
	}
	r.check(req.ApplyVisitor())
}

// store checks the value of a field that has one, and stores it in req.
func (r *reader) store(field *decide.Field, word []byte, req *decide.Request) {
	switch {
	case field.Text != nil:
		r.check(field.SetText(&req.About, word, r.maxKey))
	case field.Number != nil:
		*field.Number(req) = r.integerOf(word, field.Word, field.Min, field.Max)
	default:
		r.check(field.Parse(req, word))
	}
}

// attr reads the name and the value after ATTR into about.
func (r *reader) attr(about *policy.Request) {
	r.allowRepeat()
	if len(r.args)-r.next < 2 {
		r.fail("ATTR needs a name and a value")
		return
	}
	r.check(decide.AddAttr(about, policy.RequestAttr{Name: r.take("ATTR"), Value: r.take("ATTR")}, r.maxKey))
}

func (c *Call) readForm(f *form, req *decide.Request) error {
	r := c.reader()
	r.request(f, req)
	if err := r.end(); err != nil {
		return err
	}
	return req.Charge.Check()
}

// policyRequest reads `POLICY name` and the options that describe a request. They make a command that
// acts on a key act on a policy's bucket. Without arguments, name is nil.
func (r *reader) policyRequest(request *policy.Request) (name []byte) {
	if !r.more() {
		return nil
	}
	req := decide.Request{About: *request}
	r.request(policyForm, &req)
	if req.Policy == nil {
		r.fail("TIER, ENDPOINT, URI, ADDRESS, APIKEY and ATTR need POLICY name")
	}
	*request = req.About
	return req.Policy
}

// RL.REFUND, RL.RESET and RL.INSPECT normally act on a key of RL.ALLOW. With `POLICY name` and
// options such as TIER, the key is a client. They then act on the bucket that the policy would charge
// for this request.

// namedBucket parses the POLICY options in the rest of r, if any, and returns the bucket that the
// command acts on.
func (c *Call) namedBucket(r *reader, key []byte) (owner.Bucket, error) {
	request := policy.Request{Client: key, Now: c.Now}
	name := r.policyRequest(&request)
	if err := r.end(); err != nil {
		return owner.Bucket{}, err
	}
	return c.bucketOf(name, &request)
}

// bucketOf returns the bucket for request in the policy with the given name. If name is nil, the client
// is a key of RL.ALLOW.
func (c *Call) bucketOf(name []byte, request *policy.Request) (owner.Bucket, error) {
	if name == nil {
		return owner.OfKey(request.Client), nil
	}
	if domain := c.d.buckets.Domain(name); domain != nil {
		return c.ruleBucket(domain, request)
	}
	return c.d.buckets.PolicyBucket(name, request)
}

// ruleBucket returns the bucket of a domain's rule that the client of request names.
func (c *Call) ruleBucket(domain *envoyconfig.Domain, request *policy.Request) (owner.Bucket, error) {
	switch {
	case !c.user.ReachesAll(): // such a bucket has no client that a pattern could match
		return owner.Bucket{}, errorCode("NOPERM", "the buckets of an Envoy domain need the key pattern ~*")
	case len(request.Tier)+len(request.Endpoint)+len(request.APIKey)+len(request.Attrs) > 0:
		return owner.Bucket{}, errorf("TIER, ENDPOINT, URI, ADDRESS, APIKEY and ATTR cannot be used with an Envoy domain")
	}
	c.S.EndIsolation()
	return c.d.buckets.RuleBucket(domain, request.Client, c.Now)
}
