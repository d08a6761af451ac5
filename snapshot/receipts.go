package snapshot

import (
	"bytes"
	"encoding/binary"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// Receipts follow their bucket as terms do, so release 0.7.0 skips them.
const receiptsPrefix = "\x84\x00"

// receipts appends the receipts of r, the last record.
func (w *Writer) receipts(r *state.Record, now int64) {
	key := wire.AppendList([]byte(receiptsPrefix), r.Receipts, func(b []byte, receipt state.Receipt) []byte {
		b = binary.BigEndian.AppendUint64(b, receipt.ID)
		b = binary.AppendUvarint(b, receipt.Gap)
		return binary.AppendUvarint(b, uint64(receipt.Units))
	})
	w.appendix(key, &limit.Spec{Algorithm: limit.FixedWindow, Limit: 1, Burst: 1, Window: limit.MinWindow}, now)
}

func isReceipts(r *state.Record) bool {
	return r.Policy && bytes.HasPrefix(r.Key, []byte(receiptsPrefix))
}

// readReceipts gives the receipts in key to last.
func readReceipts(d *decoder, last *state.Record, key []byte) {
	k := wire.NewReader(key[len(receiptsPrefix):])
	last.Receipts = wire.ReadList(&k, func(k *wire.Reader) state.Receipt {
		return state.Receipt{ID: k.BigEndian64(), Gap: k.Uvarint(), Units: k.AtMost(limit.MaxUnits)}
	})
	d.Require(k.End() == nil && !last.Gone && len(last.Receipts) <= state.MaxReceiptsInRecord)
}
