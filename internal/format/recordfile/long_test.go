package recordfile

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// longFile returns 10,000 rows, which are more than Read looks at to find the format. row has a number and a note.
func longFile(header, row string) string {
	text := []byte(header)
	for i := range 10_000 {
		text = fmt.Appendf(text, row, i, strings.Repeat("x", 220))
	}
	return string(text)
}

func TestEndOfLongFile(t *testing.T) {
	table := longFile("client,api_key,anchor,note\n", "ä%d,key%[1]d,3/4/2026,%s\r\n")
	objects := longFile("", `{"client": "c%d",`+"\n"+`"api_key": "key%[1]d", "note": "%s"}`+"\n")
	for want, file := range map[string]string{
		"line 10002: another client has the same API key in line 9":  table + "z,key7,31/1/2026\n",
		"line 10002: anchor differs from an earlier row":             inUTF16(table + "ä7,,31/1/2026\n"),
		"line 10002: the text is not UTF-8":                          table + "M\xfcller,\n",
		"line 10002: the text is not UTF-16":                         inUTF16(table) + "z",
		"10000 errors:\nline 2: anchor 3/4/2026 is ambiguous":        table,
		"line 20002: another client has the same API key in line 15": objects + "\n" + `{"client": "z", "api_key": "key7"}`,
		"line 20001: invalid JSON":                                   objects + "x",
	} {
		if _, _, _, err := imported(nil, file, false); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}

	records := mustImport(t, nil, table+"z,,31/1/2026\n")
	if first, _ := records.Get("ä0"); first.Anchor != "2026-04-03" || records.Len() != 10_001 {
		t.Errorf("the last date settles the order, but the first of %d records is %+v", records.Len(), first)
	}

	// A part that passed for the whole file would make --replace delete the rest.
	for _, file := range []string{table, objects} {
		broken := io.MultiReader(strings.NewReader(file), iotest.ErrReader(io.ErrClosedPipe))
		if _, err := Read(broken, Options{}); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("a failed read gives %v", err)
		}
	}
}
