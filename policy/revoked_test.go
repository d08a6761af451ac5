package policy

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestOnlyTheOldestRevokedKeysGiveWay(t *testing.T) {
	servertest.Long(t)
	const id = 1 << 55
	keyOf := func(n uint64) (key KeyHash) {
		binary.BigEndian.PutUint64(key[:], n)
		return key
	}
	var full RevokedKeys
	for n := range uint64(2 * generationKeys) {
		full.Add(keyOf(n), id)
	}
	saved := full.Append(nil)
	r := wire.NewReader(saved)
	restored := ReadRevokedKeys(&r)
	if len(saved) > 64<<20 || !bytes.Equal(restored.Append(nil), saved) {
		t.Fatalf("%d bytes do not fit into a section, or are not restored", len(saved))
	}
	restored.Add(keyOf(2*generationKeys), id)
	for n, want := range map[uint64]uint64{generationKeys - 1: 0, generationKeys: id, 2 * generationKeys: id} {
		if got := restored.By(keyOf(n)); got != want {
			t.Errorf("key %d was revoked by %d, want %d", n, got, want)
		}
	}
}
