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

func TestBounds(t *testing.T) {
	const long = 2 * maxRow
	commas := strings.Repeat(",", long)
	var fields strings.Builder
	for i := range maxColumns {
		fmt.Fprintf(&fields, `{"client": "a", "f%d": 1}`+"\n", i)
	}
	for _, test := range []struct{ file, want string }{
		{"client,tier\na,pro\nb" + commas, "line 3: the row is longer than 1 MiB"},
		{"client,tier\na\"" + commas, "the row is longer than 1 MiB"},
		{"title\nclient,tier\na,\"pro\n" + strings.Repeat("b,free\n", long/7), "line 3: the row is longer"},
		{"client,tier" + commas, "line 1: a file may have 16384 columns"},
		{"client," + strings.Repeat("x", long) + "\na,b\n", "the row is longer"},
		{`{"client": "a"}` + "\n" + `{"client": "b", "x": "` + commas + `"}`, "line 2: the row is longer"},
		{`[{"client": "a", "x": [` + strings.Repeat("1,", long) + "1]}]", "line 1: the row is longer"},
		{`{"client": "a"}` + strings.Repeat(" ", long) + `{"client": "b"}`, "the row is longer"},
		{fields.String(), "line 16384: a file may have 16384 columns"},
	} {
		if _, _, _, err := imported(nil, test.file, false); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%.40q: got %.200v, want %s", test.file, err, test.want)
		}
	}

	note := strings.Repeat("x", maxRow-100)
	for _, file := range []string{
		"client,note\na," + note + "\nb," + note + "\nc," + note,
		fmt.Sprintf(`[{"client": "a", "x": %q}, {"client": "b", "x": %[1]q}, {"client": "c", "x": %[1]q}]`, note),
	} {
		if n := mustImport(t, nil, file).Len(); n != 3 {
			t.Errorf("%.20q: got %d of 3 records", file, n)
		}
	}

	full := rowSource{Reader: strings.NewReader("a\n"), rows: maxRows}
	full.endRow()
	if _, err := io.ReadAll(&full); !errors.Is(err, errRows) {
		t.Errorf("a row too many gives %v", err)
	}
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
