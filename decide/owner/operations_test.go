package owner

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/state/account"
)

// example is an operation with its results, and its request and reply in hexadecimal.
type example struct {
	op             Operation
	request, reply string
}

func examples() []example {
	spec := limit.Spec{Limit: 5, Window: 1e9, Burst: 5}
	ref := policy.Ask{Slot: 7, Key: []byte("k")}
	withSpec := policy.Ask{Slot: 7, Key: ref.Key, Spec: spec}
	key, rule := Bucket{Ref: ref}, &policy.Rule{Policy: policy.Policy{Version: 3}}
	tagged := Bucket{Name: []byte("#7-0"), Rule: rule, Ref: policy.Ask{Slot: 7}}
	taken := Message{Policies: true, Buckets: []policy.Ask{withSpec}, Request: limit.Request{Cost: 1}, ID: state.TakeID{By: 1, N: 2}}
	scan := Scan{From: Cursor{Slot: 7}, Prefix: []byte("p"), Next: Cursor{Slot: 8}, Buckets: []policy.Ask{withSpec}}
	ended := []account.Window{{Start: 1, End: 2, Used: 3}}
	return []example{
		{&GiveBack{Message: taken, Lost: 1}, "0209010000000000000001020107016b0000058094ebdc0305", "01"},
		{&NoteDenied{Bucket: key, Count: 9}, "0407016b09", ""},
		{&scan, "070700000170", "08000007016b0000058094ebdc0305"},
		{&Charge{Section: snapshot.Slot{Slot: 7}}, "08524c534e41500101030000007fe12295020607000000000050cf71ed", ""},
		{&ScanPrevious{scan}, "090700000170", "08000007016b0000058094ebdc0305"},
		{&Bill{Bucket: key, Bill: account.Bill{Ended: ended}}, "0b07016b", "000000000000000000010203000000000000000000"},
		{&HasCopy{Bucket: InSlot(7)}, "1007", ""},
		{&Refund{Bucket: key, Units: 2, Found: true, Returned: 1, Remaining: 5}, "0c07016b000002", "01020a"},
		{&Reset{Bucket: tagged, Changed: true}, "0d07000100030423372d30", "01"},
		{&Pause{Bucket: Bucket{Ref: withSpec}, Length: 1e6, Decision: limit.Decision{Limit: 5, WaitMS: 1, ResetMS: 2}}, "0e07016b00010000058094ebdc0305c0843d", "000a000204"},
		{&Inspect{Bucket: Bucket{Rule: rule, Ref: withSpec}, Found: true, Info: state.Info{Spec: spec, Remaining: 4}, PenaltyMS: 6, WaitMS: 7}, "0f07016b0101030000058094ebdc0305", "0000058094ebdc0305080000000c00000e"},
	}
}

func replyOf(op Operation) []byte {
	var c codec
	op.reply(&c)
	return c.out
}

// Nodes of different releases exchange these bytes, so they must never change.
func TestOperationBytes(t *testing.T) {
	hasExample := map[byte]bool{}
	for _, e := range examples() {
		request, reply := AppendRequest(nil, e.op), replyOf(e.op)
		if hex.EncodeToString(request) != e.request || hex.EncodeToString(reply) != e.reply {
			t.Errorf(`%T is "%x", "%x"`, e.op, request, reply)
		}
		hasExample[request[0]] = true
		read := operationOf(request[0])
		if fmt.Sprintf("%T", read) != fmt.Sprintf("%T", e.op) || IsDecision(request[0]) {
			t.Fatalf("%T is missing in operationOf, or its code %d is taken", e.op, request[0])
		}
		if err := errors.Join(decode(request[1:], read.request, 0), ReadReply(read, reply)); err != nil {
			t.Errorf("%T: %v", e.op, err)
		}
		if again := AppendRequest(nil, read); string(again) != string(request) || string(replyOf(read)) != string(reply) {
			t.Errorf("%T is decoded as %+v", e.op, read)
		}
	}
	for code := range 256 {
		if op := operationOf(byte(code)); op != nil && !hasExample[byte(code)] {
			t.Errorf("%T has no example", op)
		}
	}
}

// FuzzOperations checks that whatever decodes, as a request or as a reply, can be encoded and decoded again.
func FuzzOperations(f *testing.F) {
	for _, e := range examples() {
		request := AppendRequest(nil, e.op)
		f.Add(request[0], request[1:])
		f.Add(request[0], replyOf(e.op))
	}
	f.Fuzz(func(t *testing.T, code byte, b []byte) {
		op := operationOf(code)
		if op == nil {
			return
		}
		if decode(b, op.request, 0) == nil {
			if err := decode(AppendRequest(nil, op)[1:], operationOf(code).request, 0); err != nil {
				t.Errorf("request %x of %T: %v", b, op, err)
			}
		}
		if op = operationOf(code); ReadReply(op, b) == nil {
			if err := ReadReply(operationOf(code), replyOf(op)); err != nil {
				t.Errorf("reply %x of %T: %v", b, op, err)
			}
		}
	})
}

// A code counts, whatever the words say.
func TestCodesOutrankWords(t *testing.T) {
	for _, err := range []error{ErrNotOwner, ErrMalformed, state.ErrNoRoom} {
		code := CodeOf(err)
		if got := CodeOf(ReadRefusal(AppendRefusal(nil, &Refusal{code, errors.New("new words")}))); got != code || code == Other {
			t.Errorf("%v has the code %d, and with new words %d", err, code, got)
		}
		if got := CodeOf(ReadRefusal(append([]byte{byte(Other)}, err.Error()...))); got != Other {
			t.Errorf("the words %q have replaced the code by %d", err, got)
		}
	}
}

// A sender learns which operation its owner lacks, and what to do. The codes 3 and 10 are retired.
func TestUnknownOperation(t *testing.T) {
	for _, code := range []byte{0, 3, 10, 99} {
		_, err := new(Store).Execute(nil, []byte{code, 7, 1, 'k'}, true, 0)
		arrived := ReadRefusal(AppendRefusal(nil, err))
		want := fmt.Sprintf("this node does not know the forwarded operation %d: upgrade all nodes", code)
		if CodeOf(arrived) != Unknown || !strings.HasPrefix(arrived.Error(), want) {
			t.Errorf("got %q with the code %d, want %q", arrived, CodeOf(arrived), want)
		}
	}
}
