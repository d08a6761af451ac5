package httpapi

import (
	"encoding/json/jsontext"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/policy"
)

// checkQuery refuses a parameter that is named like a field of any JSON route, unless the parsed
// body has the same value. Only the body counts, so ?peek=true would otherwise charge a unit. It
// always refuses api_key.
func (c *call) checkQuery(raw string) error {
	if raw == "" {
		return nil
	}
	for pair := range strings.SplitSeq(raw, "&") {
		name, value, hasValue := strings.Cut(pair, "=")
		name, value = unescape(name), unescape(value)
		field, attr := parameterField(name)
		if field != nil && field.Name == apiKeyField {
			return invalidf("parameter %s is refused, because servers log URLs; put it only in the JSON body", quote(name))
		}
		if field != nil && (!hasValue || !c.hasValue(field, attr, value)) {
			return invalidf("parameter %s has no effect in the query; put %s in the JSON body", quote(name), field.Name)
		}
	}
	return nil
}

// unescape decodes a part of a query, or returns it unchanged if it has a bad escape.
func unescape(text string) string {
	if decoded, err := url.QueryUnescape(text); err == nil {
		return decoded
	}
	return text
}

// parameterField returns the field that a parameter is named like, or nil. attr is the NAME of
// attrs.NAME, attrs[NAME] or forward-auth's attr.NAME.
func parameterField(name string) (field *decide.Field, attr string) {
	for _, prefix := range [...]string{"attrs.", "attrs[", "attr."} {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			return decide.FieldNamed([]byte("attrs")), strings.TrimSuffix(rest, "]")
		}
	}
	return decide.FieldNamed([]byte(strings.ToLower(name))), ""
}

// hasValue reports whether the body gives text, in any spelling, to a field or to one attribute.
func (c *call) hasValue(field *decide.Field, attr, text string) bool {
	switch {
	case attr != "":
		return slices.ContainsFunc(c.req.About.Attrs, func(a policy.RequestAttr) bool {
			return string(a.Name) == attr && string(a.Value) == text
		})
	case c.given&field.Bit == 0:
		return text == ""
	case field.Attrs:
		return false
	}
	changed := c.req
	err := set(&changed, field, []byte(text), jsontext.Value(`""`))
	return err == nil && reflect.DeepEqual(changed, c.req)
}
