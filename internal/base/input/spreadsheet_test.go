package input

import (
	"strings"
	"testing"
)

func TestSpreadsheetCell(t *testing.T) {
	for _, text := range []string{"=1+1", "+49", "-1", "@SUM(A1)", "\t=1", "\r=1", " =1", "＝1", "'t Hooft", "a ", "1.2E+15"} {
		if got := SpreadsheetCell(text); got != "'"+text {
			t.Errorf("SpreadsheetCell(%q) = %q, want an apostrophe before it", text, got)
		}
	}
	for _, text := range []string{"", "acme", "a=b", "O'Neil", "12e45", "2026-01-31"} {
		if got := SpreadsheetCell(text); got != text {
			t.Errorf("SpreadsheetCell(%q) = %q, want it unchanged", text, got)
		}
	}
}

func TestCellText(t *testing.T) {
	for cell, want := range map[string]string{
		" acme\u00a0": "acme", "'=1": "=1", "'t Hooft": "'t Hooft", "=1": "=1", "'": "'",
		"NULL": "", `\N`: "", "'NULL": "NULL",
	} {
		if got, err := CellText(cell); got != want || err != nil {
			t.Errorf("CellText(%q) = %q, %v, want %q", cell, got, err, want)
		}
	}
	for _, cell := range []string{"4.56E+15", "4,56E+15", " 4e+63"} {
		if _, err := CellText(cell); err == nil || strings.Contains(err.Error(), cell) {
			t.Errorf("CellText(%q) fails with %v, want an error without the cell", cell, err)
		}
	}
}

func TestQuoteLabel(t *testing.T) {
	for name, shown := range map[string]bool{
		"Billing address 2": true, "subscriptionStatus": true, "sk_live_4eC39HqLyj": false, "QmFzZVNpeHRyRmbVcktleQ": false,
		"f81d4fae-7dec-11d0-a765-00a0c91e6bf6": false,
	} {
		if got := QuoteLabel(name); strings.Contains(got, name) != shown {
			t.Errorf("QuoteLabel(%q) = %s", name, got)
		}
	}
}

func FuzzSpreadsheetCell(f *testing.F) {
	for _, text := range []string{"", "=1", "'=1", "''", " a", "1E+9", "\xff"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		cell := SpreadsheetCell(text)
		if strings.IndexAny(cell, "=+-@\t\r\n ") == 0 {
			t.Errorf("the cell %q may run as a formula", cell)
		}
		if got, err := CellText(cell); got != text || err != nil {
			t.Errorf("%q is read back as %q, %v", text, got, err)
		}
	})
}
