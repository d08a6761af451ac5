package policy

import "github.com/rlserver/rlserver/internal/base/wire"

// OfCustomer reports whether a policy's bucket belongs to a client that has a record, because its PER includes
// client. A client whose record a recent change has deleted still counts while an undo can bring its counts back.
func (v *View) OfCustomer(bucket []byte) bool {
	if v.records.Len() == 0 && v.detours == nil {
		return false
	}
	client := clientOf(bucket)
	if len(client) == 0 || len(client) > MaxValue { // no record has such a name, and visitors choose long ones
		return false
	}
	return v.records.named(client) != nil || v.detours != nil && v.detours.has(client, client)
}

// OnlyPerClient reports whether a bucket's policy has exactly PER client, and so one bucket for each client.
func OnlyPerClient(bucket []byte) bool {
	_, client := subjectsOf(bucket)
	return client != nil
}

// clientOf returns the client in a bucket's key, or nil if the key has none.
func clientOf(bucket []byte) []byte {
	r := wire.NewReader(bucket)
	if len(r.Bytes()) == 0 { // an Envoy domain has keys of another form
		return nil
	}
	place := -1
	for i := range r.Count() {
		if string(r.Bytes()) == attrClient {
			place = i
		}
	}
	var value []byte
	for range place + 1 {
		value = r.Bytes()
	}
	return value
}
