package input

import (
	"errors"
	"regexp"
	"strings"
	"unicode/utf8"
)

// formulaStarts holds the characters that start a formula in some spreadsheet.
const formulaStarts = "=+-@＝＋－＠"

// rounded matches what a spreadsheet leaves of a long string of digits, such as 1.23E+15.
var rounded = regexp.MustCompile(`^\d([.,]\d+)?[eE]\+\d+$`)

// SpreadsheetCell returns text as a CSV cell that no spreadsheet runs as a formula, by putting ' before
// it if necessary. CellText reverses that. The caller still has to quote the cell, as encoding/csv does.
func SpreadsheetCell(text string) string {
	if needsApostrophe(text) {
		return "'" + text
	}
	return text
}

// CellText returns the text of a CSV cell without the spaces around it, and "" for a database's NULL. It
// removes a leading ' only where SpreadsheetCell adds one. It refuses what a spreadsheet has damaged, and
// does not quote it.
func CellText(cell string) (string, error) {
	if text, found := strings.CutPrefix(cell, "'"); found && needsApostrophe(text) {
		return text, nil
	}
	return plainText(cell)
}

func plainText(cell string) (string, error) {
	text := strings.TrimSpace(cell)
	switch text {
	case "NULL", `\N`:
		return "", nil
	case "#N/A", "#REF!", "#NAME?", "#VALUE!", "#DIV/0!", "#NUM!", "#NULL!", "#ERROR!":
		return "", errors.New("is " + text + ", the error of a formula")
	}
	if strings.Contains(text, "+") && rounded.MatchString(text) {
		return "", errors.New("is a number that a spreadsheet has rounded, like 1.23E+15; " +
			"format the column as text and fill it again")
	}
	return text, nil
}

// needsApostrophe reports whether a spreadsheet may run text, or CellText would not return it unchanged.
func needsApostrophe(text string) bool {
	first, _ := utf8.DecodeRuneInString(text)
	plain, _ := plainText(text)
	return first == '\'' || strings.ContainsRune(formulaStarts, first) || plain != text
}
