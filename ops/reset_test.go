package ops

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/history"
	"github.com/rlserver/rlserver/report/bucketname"
)

func TestResetsAreRecordedWithoutSecrets(t *testing.T) {
	const key = "sk_live_4eC39HqLyj"
	hash, err := policy.HashKey([]byte(key))
	if err != nil {
		t.Fatal(err)
	}
	records := new(policy.View).Records().Copy()
	records.Put(&policy.Record{Name: "acme", Version: 1, Keys: []policy.KeyHash{hash}})
	var out strings.Builder
	core := Core{
		Stores:    Stores{Policies: fixedView{view: new(policy.View).WithRecords(records)}},
		Now:       func() int64 { return 1 },
		Log:       slog.New(slog.NewTextHandler(&out, nil)),
		NoteReset: func(_ history.Origin, all []history.Erased) { fmt.Fprintln(&out, all) },
	}
	for _, name := range []bucketname.Name{
		{Bucket: key}, {Policy: "p", Bucket: "client=" + key + " org=a"}, {Policy: "p", Bucket: "token=" + key + "2"},
	} {
		out.Reset()
		core.RecordReset(Caller{}, key, []bucketname.State{{Name: name, Used: 7}}, nil)
		if got := out.String(); strings.Contains(got, key) || !strings.Contains(got, " 7 false") || !strings.Contains(got, "(7 used)") {
			t.Errorf("%v: %s", name, got)
		}
	}
}

type fixedView struct {
	Policies
	view *policy.View
}

func (f fixedView) View() *policy.View { return f.view }
