package input

import (
	"errors"
	"regexp"
	"strings"
	"unicode/utf8"
)

// formulaStarts holds the characters that start a formula in some spreadsheet.
const (
	formulaStarts   = "-=+@＝＋－＠"
	anyFormulaStart = "[" + formulaStarts + "]" // as a regular expression
)

// rounded matches what a spreadsheet leaves of a long string of digits, such as 1.23E+15.
var rounded = regexp.MustCompile(`^\d([.,]\d+)?[eE]\+\d+$`)

// otherSeparators holds the characters besides the comma at which spreadsheets commonly split a line.
const otherSeparators = ";|\t"

var (
	// innerFormula matches a separator and the start of a formula, and guardedFormula the same with ' between.
	innerFormula   = regexp.MustCompile(`([` + otherSeparators + `])([ "]*` + anyFormulaStart + `)`)
	guardedFormula = regexp.MustCompile(`([` + otherSeparators + `])'([ "']*` + anyFormulaStart + `)`)
	// needsQuotes also matches the space and the colon, at which a spreadsheet splits only on request.
	needsQuotes = regexp.MustCompile(`[,"\r\n` + otherSeparators + `]|[ :]` + anyFormulaStart)
)

// SpreadsheetCell returns text as a CSV cell that no spreadsheet runs as a formula, by putting ' before
// it if necessary. CellText reverses that. The caller passes the cell to CSVRow.
func SpreadsheetCell(text string) string {
	if strings.Contains(text, "'") { // CellText removes one
		text = guardedFormula.ReplaceAllString(text, "$1''$2")
	}
	if needsApostrophe(text) {
		return "'" + text
	}
	return text
}

// CSVRow returns a line of cells that are separated by commas. It also quotes a cell with another separator.
// A spreadsheet that splits at that one obeys only the quotes of the first cell, so in the others, a formula
// after a separator gets a ' too.
func CSVRow(cells ...string) string {
	var row strings.Builder
	for i, cell := range cells {
		if i > 0 {
			row.WriteByte(',')
		}
		if mayNeedQuotes(cell) && needsQuotes.MatchString(cell) {
			if i > 0 {
				cell = innerFormula.ReplaceAllString(cell, "$1'$2")
			}
			cell = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}
		row.WriteString(cell)
	}
	row.WriteByte('\n')
	return row.String()
}

// mayNeedQuotes spares most cells the regular expression, also times and names such as user:42.
func mayNeedQuotes(cell string) bool {
	const always = ",\"\r\n" + otherSeparators
	i := strings.IndexAny(cell, " :"+always)
	return i >= 0 && strings.ContainsFunc(cell[i:], func(c rune) bool {
		isPlain := c >= '0' && c <= ':' || c >= 'A' && c <= 'z'
		return !isPlain && strings.ContainsRune(always+formulaStarts, c)
	})
}

// CellText returns the text of a CSV cell without the spaces around it, and "" for a database's NULL. It
// removes a ' only where SpreadsheetCell or CSVRow adds one. It refuses what a spreadsheet has damaged, and
// does not quote it.
func CellText(cell string) (string, error) {
	if strings.Contains(cell, "'") {
		cell = guardedFormula.ReplaceAllString(cell, "$1$2")
	}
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
