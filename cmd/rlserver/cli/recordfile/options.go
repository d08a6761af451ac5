package recordfile

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/policy"
)

// Options says how to read the export of another system.
type Options struct {
	Encoding input.Encoding

	// Zone returns the time zone in which the policies read anchors. It is called at most once, and only if an
	// anchor is an instant. nil means UTC.
	Zone func() (*time.Location, error)
	// Rules returns the policies. Plan calls it at most once, and only if an anchor changes. nil means none.
	Rules func() []*policy.Rule

	headers  map[string]string // by column
	order    dateOrders
	selected input.Selection
}

// SetColumn reads a value of --column, such as "client=Customer ID".
func (o *Options) SetColumn(pair string) error {
	name, header, _ := strings.Cut(pair, "=")
	column := columnOf(name)
	switch {
	case column == "" || withoutGaps(header) == "":
		return fmt.Errorf("want FIELD=HEADER, where FIELD is %s or attr.NAME", strings.Join(fixedColumns[:], ", "))
	case o.headers[column] != "":
		return fmt.Errorf("%s already has the column %q", column, o.headers[column])
	case o.chosenColumn(header) != "":
		return fmt.Errorf("this column is already read as %s", o.chosenColumn(header))
	case o.headers == nil:
		o.headers = map[string]string{}
	}
	o.headers[column] = header
	return nil
}

// SetDateOrder reads the value of --date-order.
func (o *Options) SetDateOrder(name string) error {
	o.order = map[string]dateOrders{"dmy": dayFirst, "mdy": monthFirst, "ymd": yearFirst}[strings.ToLower(name)]
	if o.order == 0 {
		return errors.New("want dmy, mdy or ymd")
	}
	return nil
}

// chosenColumn returns the column for which --column names a header, or "".
func (o *Options) chosenColumn(header string) string {
	for column, chosen := range o.headers {
		if sameHeader(header, chosen) {
			return column
		}
	}
	return ""
}

// columnOf returns the column that a header means, or "". --column overrides the usual header of its column.
func (o *Options) columnOf(header string) string {
	chosen, usual := o.chosenColumn(header), columnOf(header)
	if chosen != "" || o.headers[usual] != "" {
		return chosen
	}
	return usual
}

func (o *Options) knownColumns(headers []string) (columns []string) {
	for _, header := range headers {
		if column := o.columnOf(header); column != "" {
			columns = append(columns, column)
		}
	}
	return columns
}

// checkHeaders fails if an option needs a column that the file lacks.
func (o *Options) checkHeaders(headers []string) error {
	found := o.knownColumns(headers)
	for _, column := range slices.Sorted(maps.Keys(o.headers)) {
		if !slices.Contains(found, column) {
			return fmt.Errorf("--column %s: there is no column %q; the file has %s", column, o.headers[column], quoteLabels(headers))
		}
	}
	for _, field := range slices.Sorted(maps.Keys(o.selected)) {
		if !slices.ContainsFunc(headers, func(header string) bool { return sameHeader(header, field) }) {
			return fmt.Errorf("--select: there is no column %q; the file has %s", field, quoteLabels(headers))
		}
	}
	if o.order != 0 && !slices.Contains(found, anchorColumn) {
		return errors.New("--date-order needs the column anchor; name it with --column anchor=HEADER")
	}
	return nil
}

// quoteLabels lists the first texts, without those that may be secrets.
func quoteLabels(texts []string) string {
	const most = 100
	var labels []string
	for _, text := range texts[:min(len(texts), most)] {
		labels = append(labels, input.QuoteLabel(text))
	}
	return strings.Join(labels, ", ")
}
