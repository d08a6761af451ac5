package policy

import "github.com/rlserver/rlserver/internal/base/wire"

// ParseBucket splits a result of Rule.Bucket into the policy's BucketName, the names of its PER
// attributes, and their values. If the key was cut short, complete is false, the last value may be
// cut too, and there may be fewer values than names.
func ParseBucket(key []byte) (name string, per, values []string, complete bool) {
	r := wire.NewReader(key)
	text := func() string {
		n := r.Uvarint()
		s := string(r.Take(int(min(n, uint64(r.Len())))))
		r.Require(uint64(len(s)) == n)
		return s
	}
	name = text()
	for n := r.Uvarint(); n > 0 && r.Err() == nil; n-- {
		per = append(per, text())
	}
	for len(values) < len(per) && r.Err() == nil {
		values = append(values, text())
	}
	return name, per, values, r.Err() == nil
}
