package httpapi

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// fieldSet is a set of the fields of a JSON request, one bit for each.
type fieldSet uint32

const (
	fieldKey fieldSet = 1 << iota
	fieldClient
	fieldLimit
	fieldWindow
	fieldUnits
	fieldBurst
	fieldAlgo
	fieldPolicy
	fieldTier
	fieldEndpoint
	fieldAttrs
	fieldCost
	fieldAtMost
	fieldPeek
	fieldID
	fieldEnd
)

// fieldNames holds the names of the fields, in the order of their bits.
var fieldNames = [...]string{
	"key", "client", "limit", "window", "units", "burst", "algo", "policy",
	"tier", "endpoint", "attrs", "cost", "at_most", "peek", "id", "end",
}

// The fields of each route.
const (
	requiredFields = fieldKey | fieldClient | fieldLimit | fieldWindow | fieldUnits // by the routes that have them
	costFields     = fieldCost | fieldAtMost | fieldPeek | fieldID | fieldEnd
	matchFields    = fieldTier | fieldEndpoint | fieldAttrs

	allowFields  = fieldKey | fieldLimit | fieldWindow | fieldBurst | fieldAlgo | costFields
	checkFields  = fieldClient | matchFields | costFields
	refundFields = fieldKey | fieldUnits | fieldPolicy | matchFields
)

// fieldNamed returns the field with that name, or 0.
func fieldNamed(name []byte) fieldSet {
	for i := range fieldNames {
		if string(name) == fieldNames[i] {
			return 1 << i
		}
	}
	return 0
}

// String returns the names of the fields, separated by commas.
func (s fieldSet) String() string {
	var names []string
	for i, name := range fieldNames {
		if s&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// parseBody reads the JSON object in c.body, which may have the given fields, into c.args and
// c.about. The decoder refuses repeated names, invalid UTF-8 and lone surrogates, so two different
// keys never become one.
func (c *call) parseBody(fields fieldSet) error {
	c.req.Cost = 1
	c.decoder.Reset(&c.body)
	if token, err := c.decoder.ReadToken(); err != nil || token.Kind() != '{' {
		return invalidf("the body must be a JSON object with the fields %s", fields)
	}
	for c.decoder.PeekKind() != '}' {
		name, err := c.readName()
		if err != nil {
			return err
		}
		field := fieldNamed(name) & fields
		if field == 0 {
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
		return invalidf("the body must end after the object, got %s", decide.Quote(rest))
	}
	if missing := fields & requiredFields &^ c.given; missing != 0 {
		return invalidf("missing field: %s", missing)
	}
	return nil
}

// readField reads the value of one field. A null counts as absent.
func (c *call) readField(field fieldSet) (err error) {
	if field == fieldAttrs && c.decoder.PeekKind() == '{' {
		c.given |= field
		return c.readAttrs()
	}
	value, err := c.decoder.ReadValue()
	if err != nil {
		return syntaxError(err)
	}
	if value.Kind() == 'n' {
		return nil
	}
	c.given |= field
	switch field {
	case fieldLimit:
		c.spec.Limit, err = units(field, value, 1)
	case fieldBurst:
		c.spec.Burst, err = units(field, value, 0)
	case fieldCost:
		c.req.Cost, err = units(field, value, 0)
	case fieldUnits:
		c.units, err = units(field, value, 1)
	case fieldAtMost:
		c.req.AtMost, err = boolean(field, value)
	case fieldPeek:
		c.req.Peek, err = boolean(field, value)
	case fieldEnd:
		c.req.End, err = boolean(field, value)
	case fieldAttrs:
		err = invalidf("attrs must be an object of strings, got %s", show(value))
	default:
		if value.Kind() != '"' {
			return invalidf("%s must be a string, got %s", field, show(value))
		}
		err = c.setText(field, c.unquote(value))
	}
	return err
}

// setText stores the value of a field whose type is string.
func (c *call) setText(field fieldSet, text []byte) (err error) {
	switch field {
	case fieldWindow:
		var ok bool
		if c.spec.Window, ok = limit.ParseWindow(text); !ok || !limit.ValidWindow(c.spec.Window) {
			return invalidf("window must be 1ms to 366d in whole milliseconds, such as 500ms, 1s, 1h30m or 1d, got %s", decide.Quote(text))
		}
	case fieldAlgo:
		if c.spec.Algorithm, err = limit.ParseAlgorithm(text); err != nil {
			return invalidf("%v, got %s", withFieldNames(err), decide.Quote(text))
		}
	case fieldID:
		if c.req.ID, err = decide.ParseID(text); err != nil {
			return withFieldNames(err)
		}
	case fieldPolicy:
		c.policy = text
	case fieldTier:
		c.about.Tier = text
	case fieldEndpoint:
		c.about.Endpoint = text
	default: // key or client
		c.about.Client = text
	}
	return nil
}

// readAttrs reads an object of strings into c.about.Attrs.
func (c *call) readAttrs() error {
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
		if value.Kind() != '"' {
			return invalidf("attrs %s must be a string, got %s", decide.Quote(name), show(value))
		}
		c.about.Attrs = append(c.about.Attrs, policy.RequestAttr{Name: name, Value: c.unquote(value)})
	}
	_, err := c.decoder.ReadToken()
	return syntaxError(err)
}

func (c *call) readName() ([]byte, error) {
	name, err := c.decoder.ReadValue()
	if err != nil {
		return nil, syntaxError(err)
	}
	return c.unquote(name), nil
}

// unquote returns the text of a JSON string, in c's memory.
func (c *call) unquote(value jsontext.Value) []byte {
	from := len(c.texts)
	c.texts, _ = jsontext.AppendUnquote(c.texts, value) // the decoder has validated value
	return slices.Clip(c.texts[from:])
}

// units returns a JSON number that is a whole number from least to limit.MaxUnits.
func units(field fieldSet, value jsontext.Value, least int64) (int64, error) {
	n, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil && value.Kind() == '0' {
		n, err = input.Int(string(value)) // some languages write 100.0 or 1e+06
	}
	if err != nil || n < least || n > limit.MaxUnits {
		return 0, invalidf("%s must be an integer between %d and %d, got %s", field, least, int64(limit.MaxUnits), show(value))
	}
	return n, nil
}

func boolean(field fieldSet, value jsontext.Value) (bool, error) {
	if kind := value.Kind(); kind == 't' || kind == 'f' {
		return kind == 't', nil
	}
	return false, invalidf("%s must be true or false, got %s", field, show(value))
}

// show formats a JSON value for an error message, cut to 64 characters.
func show(value jsontext.Value) string { return fmt.Sprintf("%.64s", []byte(value)) }

// syntaxError describes an error of the decoder with the field in which it occurred. It returns nil
// for nil.
func syntaxError(err error) error {
	bad, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return err
	}
	place := "the body"
	if bad.JSONPointer != "" {
		place = "field " + quote(string(bad.JSONPointer[1:]))
	}
	switch {
	case errors.Is(err, jsontext.ErrDuplicateName):
		return invalidf("%s is given twice", place)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return invalidf("%s is incomplete", place)
	}
	return invalidf("%s is not valid JSON at byte %d: %v", place, bad.ByteOffset, bad.Err)
}
