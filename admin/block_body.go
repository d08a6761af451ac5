package admin

import (
	"errors"
	"strings"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy/recordjson"
)

var errBlockField = errors.New("a field is unknown, or has the wrong type")

// decodeBlock is decodeObject for the body of a block. It yields to decisions while it reads a long list.
func decodeBlock(text []byte, body *adminapi.BlockRequest) bool {
	r := recordjson.NewReader(text)
	var slice yield.Slice
	readAddress := func() error {
		slice.Check()
		address, err := r.Word()
		if len(body.Addresses) <= adminapi.MaxBlockList { // one more is enough for the refusal
			body.Addresses = append(body.Addresses, address)
		}
		return err
	}
	err := r.Object(func(field string) (err error) {
		switch field, kind := strings.ToLower(field), r.PeekKind(); {
		case field == "for" && (kind == '"' || kind == 'n'):
			body.For, err = r.Text()
			return err
		case field == "addresses" && kind == 'n':
			return r.Skip()
		case field == "addresses":
			return r.List(readAddress)
		}
		return errBlockField
	})
	return err == nil && r.End() == nil
}
