package policy

import "encoding/binary"

// ParseBucket splits a result of Rule.Bucket into the policy's name, the names of its PER
// attributes, and their values. If the key was cut short, complete is false, the last value may be
// cut too, and there may be fewer values than names.
func ParseBucket(key []byte) (name string, per, values []string, complete bool) {
	complete = true
	number := func() uint64 {
		n, size := binary.Uvarint(key)
		if size <= 0 {
			key, complete = nil, false
			return 0
		}
		key = key[size:]
		return n
	}
	text := func() string {
		n := number()
		if n > uint64(len(key)) {
			n, complete = uint64(len(key)), false
		}
		s := string(key[:n])
		key = key[n:]
		return s
	}
	name = text()
	for n := number(); n > 0 && complete; n-- {
		per = append(per, text())
	}
	for len(values) < len(per) && complete {
		values = append(values, text())
	}
	return name, per, values, complete
}
