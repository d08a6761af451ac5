package yamldoc

import (
	"bytes"
	"encoding/json"
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/rlserver/rlserver/internal/base/yield"
)

// AppendJSONString appends s as a JSON string. It leaves <, > and & unescaped for readability, so
// the result must not be embedded in HTML.
func AppendJSONString(dst []byte, s string) []byte {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(s) // encoding a string cannot fail
	return append(dst, bytes.TrimSpace(text.Bytes())...)
}

// parseJSON converts valid JSON to the nodes that the YAML parser would return.
func parseJSON(text []byte) (*yaml.Node, error) {
	p := jsonParser{decoder: json.NewDecoder(bytes.NewReader(text)), text: text, line: 1}
	p.decoder.UseNumber()
	return p.value()
}

type jsonParser struct {
	decoder *json.Decoder
	text    []byte
	offset  int64 // the end of the last token that started a node
	line    int   // the line at offset
	slice   yield.Slice
}

func (p *jsonParser) value() (*yaml.Node, error) {
	p.slice.Check()
	token, err := p.decoder.Token()
	if err != nil {
		return nil, err
	}
	end := p.decoder.InputOffset()
	p.line += bytes.Count(p.text[p.offset:end], []byte("\n"))
	p.offset = end
	node := &yaml.Node{Kind: yaml.ScalarNode, Line: p.line}
	switch v := token.(type) {
	case json.Delim:
		node.Kind = yaml.MappingNode
		if v == '[' {
			node.Kind = yaml.SequenceNode
		}
		for p.decoder.More() {
			child, err := p.value()
			if err != nil {
				return nil, err
			}
			node.Content = append(node.Content, child)
		}
		_, err = p.decoder.Token()
	case string:
		node.Tag, node.Value = "!!str", v
	case json.Number:
		node.Tag, node.Value = "!!int", v.String()
	case bool:
		node.Tag, node.Value = "!!bool", strconv.FormatBool(v)
	default:
		node.Tag = "!!null"
	}
	return node, err
}
