package httpapi

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/proxy/httpresult"
)

// parseBody reads the JSON object in c.body, which may have the given fields, into c.req. The
// decoder refuses repeated names, invalid UTF-8 and lone surrogates, so two different keys
// never become one.
func (c *call) parseBody(fields, required decide.FieldSet) error {
	c.req.Charge.Cost = 1
	if input.HasMark(c.body.Bytes()) { // without one, the decoder of JSON checks the text
		text, err := input.Decode(c.body.Bytes())
		if err != nil {
			return invalidf("cannot read the body: %v", err)
		}
		c.body.Reset()
		c.body.Write(text)
	}
	c.decoder.Reset(&c.body)
	if token, err := c.decoder.ReadToken(); err != nil || token.Kind() != '{' {
		return invalidf("the body must be a JSON object with the fields %s", fields)
	}
	for c.decoder.PeekKind() != '}' {
		name, err := c.readName()
		if err != nil {
			return err
		}
		field := decide.FieldNamed(name)
		if field == nil || fields&field.Bit == 0 {
			return invalidf("unknown field %s; want one of %s", decide.Quote(name), fields)
		}
		if err := c.readField(field); err != nil {
			return err
		}
	}
	if _, err := c.decoder.ReadToken(); err != nil {
		return syntaxError(err)
	}
	if rest := bytes.Trim(c.decoder.UnreadBuffer(), " \t\r\n"); len(rest) > 0 {
		return invalidf("the body must end after the object, got %s", decide.Quote([]byte(show(rest))))
	}
	if missing := required &^ c.given; missing != 0 {
		return invalidf("missing field: %s", missing)
	}
	return nil
}

// readField reads the value of one field. A null, "", [] and attrs without an entry count as absent.
func (c *call) readField(field *decide.Field) error {
	if field.Attrs && c.decoder.PeekKind() == '{' {
		return c.readAttrs(field)
	}
	value, err := c.decoder.ReadValue()
	switch {
	case err != nil:
		return syntaxError(err)
	case isNothing(value) || string(value) == `""`:
		return nil
	case field.Attrs:
		return invalidf("attrs must be an object of strings, got %s", show(value))
	}
	c.given |= field.Bit
	text, _ := c.textOf(value) // no field accepts the empty text of an object or an array
	return set(&c.req, field, text, value)
}

// readAttrs reads an object into c.req.About.Attrs. Here "" is a value, as it is in RL.CHECK.
func (c *call) readAttrs(field *decide.Field) error {
	_, _ = c.decoder.ReadToken() // the caller has seen that this is "{"
	for c.decoder.PeekKind() != '}' {
		name, err := c.readName()
		if err != nil {
			return err
		}
		value, err := c.decoder.ReadValue()
		if err != nil {
			return syntaxError(err)
		}
		if isNothing(value) {
			continue
		}
		text, ok := c.textOf(value)
		if !ok {
			return invalidf("attrs %s must be a string, got %s", decide.Quote(name), show(value))
		}
		c.given |= field.Bit
		c.req.About.Attrs = append(c.req.About.Attrs, policy.RequestAttr{Name: name, Value: text})
	}
	_, err := c.decoder.ReadToken()
	return syntaxError(err)
}

func (c *call) readName() ([]byte, error) {
	name, err := c.decoder.ReadValue()
	if err != nil {
		return nil, syntaxError(err)
	}
	text, _ := c.textOf(name) // a name is a string
	return text, nil
}

// apiKeyField is the name of the field whose value no error may show.
const apiKeyField = "api_key"

// show formats a JSON value for an error message, cut to 64 characters. A misplaced brace can put the
// field api_key inside it, so it also ends at that name.
func show(value jsontext.Value) string {
	if before, after, _ := bytes.Cut(value, []byte(apiKeyField)); len(after) > 0 {
		return fmt.Sprintf("%.64s%s...", before, apiKeyField)
	}
	return fmt.Sprintf("%.64s", []byte(value))
}

// syntaxError describes an error of the decoder with the field in which it occurred. It returns nil
// for nil.
func syntaxError(err error) error {
	bad, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return err
	}
	place := "the body"
	if bad.JSONPointer != "" {
		place = "field " + quote(show(jsontext.Value(bad.JSONPointer[1:])))
	}
	switch {
	case errors.Is(err, jsontext.ErrDuplicateName):
		return invalidf("%s is given twice", place)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return invalidf("%s is incomplete", place)
	case strings.Contains(string(bad.JSONPointer), apiKeyField): // bad.Err quotes a part of the value
		return invalidf("%s is not valid JSON at byte %d", place, bad.ByteOffset)
	}
	return invalidf("%s is not valid JSON at byte %d: %v", place, bad.ByteOffset, bad.Err)
}

// Many languages do not keep numbers and strings apart. So each value becomes a text first, and its
// field reads that text: 60 and "60" are the same.

// isNothing reports whether value is null or [], which is how PHP writes an empty map.
func isNothing(value jsontext.Value) bool {
	return value.Kind() == 'n' || value.Kind() == '[' && len(bytes.TrimSpace(value[1:len(value)-1])) == 0
}

// textOf returns the text of a string, a number or a boolean, in c's memory.
func (c *call) textOf(value jsontext.Value) (text []byte, ok bool) {
	from := len(c.texts)
	switch value.Kind() {
	case '"':
		c.texts, _ = jsontext.AppendUnquote(c.texts, value) // the decoder has validated value
	case '0':
		c.texts = appendNumber(c.texts, value)
	case 't', 'f':
		c.texts = append(c.texts, value...)
	default:
		return nil, false
	}
	return slices.Clip(c.texts[from:]), true
}

// appendNumber appends a JSON number. A whole number gets only its digits, because some languages
// write 4000.0 or 1e+06. Any other number keeps its spelling, and so does a huge one.
func appendNumber(b, number []byte) []byte {
	const maxLength, maxExponent = 100, 100
	if !bytes.ContainsAny(number, ".eE") || len(number) > maxLength {
		return append(b, number...)
	}
	_, exponent, _ := bytes.Cut(bytes.ToLower(number), []byte("e"))
	if e, _ := strconv.Atoi(string(exponent)); e >= -maxExponent && e <= maxExponent {
		if n, ok := new(big.Rat).SetString(string(number)); ok && n.IsInt() {
			return n.Num().Append(b, 10)
		}
	}
	return append(b, number...)
}

// set stores the text of a field other than attrs in req. value is how the caller wrote it.
func set(req *decide.Request, field *decide.Field, text []byte, value jsontext.Value) (err error) {
	switch kind := value.Kind(); {
	case field.Number != nil:
		*field.Number(req), err = number(field, text, value)
	case field.Flag != nil:
		*field.Flag(req), err = boolean(field, text, value)
	case kind != '"' && kind != '0' && field.Name == apiKeyField:
		return invalidf("%s must be a string", field.Name)
	case kind != '"' && kind != '0':
		// A false is usually a failed lookup, and as a key it would put all such callers in one bucket.
		return invalidf("%s must be a string, got %s", field.Name, show(value))
	case field.Text != nil:
		*field.Text(&req.About) = text // the engine checks it
	default:
		return parse(req, field, text)
	}
	return err
}

// parse stores the text of a field that has a syntax of its own.
func parse(req *decide.Request, field *decide.Field, text []byte) error {
	switch err := field.Parse(req, text); {
	case err == nil:
		return nil
	case field.Name == "window":
		return invalidf("window must be 1ms to 366d in whole milliseconds, such as 500ms, 1s, 1h30m or 1d, got %s", decide.Quote(text))
	default:
		return httpresult.WithFieldNames(err)
	}
}

// number returns a whole number within the field's bounds.
func number(field *decide.Field, text []byte, value jsontext.Value) (int64, error) {
	n, err := strconv.ParseInt(string(text), 10, 64) // unlike input.Int, it does not allocate
	if err != nil {
		n, err = input.Int(string(text))
	}
	if err != nil || n < field.Min || n > field.Max {
		return 0, invalidf("%s must be an integer between %d and %d, got %s", field.Name, field.Min, field.Max, show(value))
	}
	return n, nil
}

func boolean(field *decide.Field, text []byte, value jsontext.Value) (bool, error) {
	if kind := value.Kind(); kind == 't' || kind == 'f' {
		return kind == 't', nil
	}
	is, err := input.Bool(string(text))
	if err != nil {
		return false, invalidf("%s must be true or false, got %s", field.Name, show(value))
	}
	return is, nil
}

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
