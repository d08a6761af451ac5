package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/rlserver/rlserver/internal/recordjson"
	"github.com/rlserver/rlserver/policy"
)

// refusal is a change that a user may not make.
type refusal struct {
	Index  int    `json:"index"` // in the request, from 0
	Detail string `json:"detail"`
}

// changeMany makes a list of changes in order, all or none, and responds with {"refused": []}. With
// ?dry_run=true it changes nothing, and lists the changes that need a client that the user does not see.
// The caller can find all other conflicts itself, from the records that it sees.
func (h recordHandlers) changeMany(w http.ResponseWriter, r *http.Request, entry *auditEntry) error {
	dryRun, err := boolParameter(r, "dry_run")
	entry.dryRun = dryRun
	if err != nil {
		return err
	}
	if err := refuseConditions(r); err != nil {
		return err
	}
	changes, err := h.readChanges(w, r)
	if err != nil {
		return err
	}
	entry.add("changes", len(changes))
	refused := []refusal{}
	visitor, records := visitorOf(r), h.policies.View().Records()
	for i := range changes {
		if err := visitor.mayChange(&changes[i], records); err != nil {
			if !dryRun {
				return fmt.Errorf("change %d: %w", i+1, err)
			}
			refused = append(refused, refusal{i, err.Error()})
		}
	}
	if !dryRun && len(changes) > 0 {
		if _, err := h.write(r.Context(), changes); err != nil {
			return err
		}
		logRecordChanges(entry, changes)
	}
	list, _ := json.Marshal(refused) // encoding strings and ints cannot fail
	text := fmt.Appendf(nil, `{"refused": %s}`, list)
	writeJSON(w, http.StatusOK, withList(text, "warnings", h.policies.View().RecordWarnings(changes)))
	return nil
}

func logRecordChanges(entry *auditEntry, changes []policy.RecordChange) {
	var changed, deleted []string
	for i := range changes {
		if c := &changes[i]; c.Delete {
			deleted = append(deleted, c.Name)
		} else {
			changed = append(changed, c.Name)
		}
	}
	entry.addNames("changed", changed)
	entry.addNames("deleted", deleted)
}

func (h recordHandlers) readChanges(w http.ResponseWriter, r *http.Request) (all []policy.RecordChange, err error) {
	err = h.readJSON(w, r, func(body recordjson.Reader) error {
		return body.List(func() error {
			if len(all) == policy.MaxRecordChanges {
				return fmt.Errorf("a request may have at most %d changes", policy.MaxRecordChanges)
			}
			c, err := body.Change()
			if err == nil {
				err = c.Check()
			}
			if err != nil {
				return fmt.Errorf("change %d: %w", len(all)+1, err)
			}
			all = append(all, c)
			return nil
		})
	})
	return all, err
}

// mayChange fails if c changes a client that v does not see, takes the key of one, or is a deletion that
// v may not make.
func (v Visitor) mayChange(c *policy.RecordChange, records *policy.Records) error {
	if c.Delete && !v.runs("rl.client.del", v.writesRecords()) {
		return errNotRun("rl.client.del")
	}
	if !v.sees(c.Name) {
		return errUnseenClient
	}
	for _, key := range c.AddKeys {
		if owner, taken := records.Owner(key); taken && !v.sees(owner) {
			return errors.New("another client has this API key")
		}
	}
	return nil
}
