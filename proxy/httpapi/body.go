package httpapi

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/policy"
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
