package main

import (
	"strconv"

	"github.com/rlserver/rlserver/internal/input"
)

// bytesValue is a flag of bytes, written as Redis does: 100, 64kb, 1mb, 2gb; 1k is 1000.
type bytesValue int64

func (b *bytesValue) String() string {
	for _, u := range byteUnits() {
		if n := int64(*b); n != 0 && n%u.bytes == 0 {
			return strconv.FormatInt(n/u.bytes, 10) + u.name
		}
	}
	return strconv.FormatInt(int64(*b), 10)
}

func (b *bytesValue) Set(text string) error {
	n, err := input.Bytes(text)
	if err != nil {
		return err
	}
	*b = bytesValue(n)
	return nil
}

type byteUnit struct {
	name  string
	bytes int64
}

func byteUnits() []byteUnit {
	return []byteUnit{{"gb", 1 << 30}, {"mb", 1 << 20}, {"kb", 1 << 10}}
}
