package policy

import "github.com/rlserver/rlserver/internal/base/wire"

// OfCustomer reports whether a policy's bucket belongs to a client that has a record, because its PER includes
// client, user or api_key. A client whose record a recent change has deleted still counts while an undo can bring
// its counts back.
func (v *View) OfCustomer(bucket []byte) bool {
	if v.records.Len() == 0 && v.detours == nil {
		return false
	}
	client := perValueOf(bucket, attrClient)
	if client == nil {
		if v.records.Holder(string(perValueOf(bucket, PerAPIKey))) != "" {
			return true
		}
		client = perValueOf(bucket, "user")
	}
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

// perValueOf returns the value of a PER attribute in a bucket's key, or nil if the key has none.
func perValueOf(bucket []byte, name string) []byte {
	r := wire.NewReader(bucket)
	if len(r.Bytes()) == 0 { // an Envoy domain has keys of another form
		return nil
	}
	place := -1
	for i := range r.Count() {
		if string(r.Bytes()) == name {
			place = i
		}
	}
	var value []byte
	for range place + 1 {
		value = r.Bytes()
	}
	return value
}
