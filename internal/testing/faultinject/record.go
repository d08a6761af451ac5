package faultinject

import (
	"bufio"
	"encoding/binary"
)

// Record notes that the server started or stopped serving a slot, or that its lease changed. Tests
// read these little-endian entries from the file named by the environment variable TEST_SERVED_FILE
// to detect slots with two owners. The times are readings of the host's CLOCK_BOOTTIME, even if the
// server's clock drifts.
type Record struct {
	At    int64
	Until int64 // when the lease expires

	Version uint64 // the slot version; 0 if the record describes a lease
	Slot    uint16
	Serves  bool
}

type recorder struct {
	file      *bufio.Writer
	simulated bool
	host, own func() int64
	rate      int64 // how much faster the server's clock runs than the host's, in parts per million
	kill      killer
}

// write appends a record to the file. It does so at once, because a process may be killed at any time. Only
// a simulated node's slots wait for its next lease, which saves thousands of writes.
func (r recorder) write(record Record) {
	must(r.file.Write(must(binary.Append(r.file.AvailableBuffer(), binary.LittleEndian, record))))
	if r.simulated && record.Version != 0 {
		return
	}
	if err := r.file.Flush(); err != nil {
		panic(err)
	}
}

func (r recorder) slot(slot uint16, version uint64, serves bool) {
	r.write(Record{At: r.host(), Slot: slot, Version: version, Serves: serves})
	if serves {
		r.kill.at(PointSlotStarts)
	} else {
		r.kill.at(PointSlotStops)
	}
}

func (r recorder) lease(until int64) {
	at := r.host()
	if left := until - r.own(); until != 0 && until < 1<<62 {
		until = at + left - left/1_000_000*r.rate
	}
	r.write(Record{At: at, Until: until})
}
