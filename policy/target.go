package policy

import (
	"crypto/sha256"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// The names path.N and query.NAME stand for parts of a request's target, unless the request has an attribute of that
// name. This file gives them their meaning in PER; see also target_path.go and target_query.go.
const (
	pathPrefix  = "path."
	queryPrefix = "query."
)

// maxTargetValue is the length in bytes above which a part of the target is hashed, so that a visitor cannot make
// the key of a bucket too long.
const maxTargetValue = 128

// targetPart is a name in PER or FAIR that stands for a part of the target.
type targetPart struct {
	name      string
	star      int    // N of path.N, or 0
	parameter string // see parameterOf
	secret    bool   // the value is always hashed
}

// parameterOf returns the folded NAME if attr is query.NAME, and otherwise "".
func parameterOf(attr string) string {
	if name, found := strings.CutPrefix(attr, queryPrefix); found {
		return urlpath.FoldName(name)
	}
	return ""
}

// starOf returns N if attr is path.N, and otherwise 0.
func starOf(attr string) int {
	digits, found := strings.CutPrefix(attr, pathPrefix)
	if n, err := strconv.Atoi(digits); found && err == nil {
		return max(n, 0)
	}
	return 0
}

// compileTarget finds the names in PER, FAIR and ATTR that stand for parts of the target.
func compileTarget(r *Rule) error {
	for _, name := range r.ContenderNames() {
		part := targetPart{name: name, star: starOf(name), parameter: parameterOf(name), secret: input.IsSecret(name)}
		hasStar := func(x condition) bool { return x.endpoint.star(part.star) >= 0 }
		if part.parameter != "" || part.star > 0 && slices.ContainsFunc(r.list(attrEndpoint), hasStar) {
			r.perTarget = append(r.perTarget, part)
		}
	}
	for _, list := range r.lists {
		if parameterOf(list[0].field) != "" && !r.Exempt {
			r.queryAttrs = append(r.queryAttrs, list[0].field)
		}
	}
	return nil
}

// FromTarget reports whether a name in the rule's PER, FAIR or ATTR stands for a part of the path or the query, so
// that a request need not have an attribute of that name.
func (r *Rule) FromTarget(name string) bool {
	return r.targetPart(name) != nil || slices.Contains(r.queryAttrs, name)
}

// ReadsQuery reports whether the rule has query.NAME in its PER, FAIR or ATTR. An exemption never reads the query.
func (r *Rule) ReadsQuery() bool {
	return r.queryAttrs != nil || slices.ContainsFunc(r.perTarget, func(part targetPart) bool { return part.star == 0 })
}

func (r *Rule) targetPart(name string) *targetPart {
	for i := range r.perTarget {
		if r.perTarget[i].name == name {
			return &r.perTarget[i]
		}
	}
	return nil
}

// targetValue returns the part of the target that a name in PER stands for. has is false if the request has no
// such part. An error says that applications may disagree on the value.
func (r *Rule) targetValue(req *Request, name string) (value string, has bool, err error) {
	switch part := r.targetPart(name); {
	case part == nil:
		return "", false, nil
	case part.star > 0:
		return r.segment(req, part.star)
	default:
		value, _, err = req.parameter(part.parameter)
		return value, req.Target != "", err
	}
}

// targetKey returns what a part of the target adds to a bucket's key.
func (r *Rule) targetKey(req *Request, part *targetPart) []byte {
	value, _, _ := r.targetValue(req, part.name)
	if len(value) > maxTargetValue || part.secret && value != "" {
		return appendKeyValue(nil, new(KeyHash(sha256.Sum256([]byte(value)))))
	}
	return []byte(value)
}

// CheckBucket returns an error if the rule counts by a part of the target on whose value applications may
// disagree. Refuse such a request, because a visitor could otherwise choose its bucket.
func (r *Rule) CheckBucket(req *Request) error {
	if r.perTarget == nil {
		return nil
	}
	return r.checkTarget(req)
}

func (r *Rule) checkTarget(req *Request) error {
	for _, part := range r.perTarget {
		if _, sent := req.attr(part.name); sent {
			continue
		}
		if _, _, err := r.targetValue(req, part.name); err != nil {
			return err
		}
	}
	return nil
}
