package admin

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/adminapi"
)

// historyPath is the path of the view History, to which the form of an undo also posts.
const historyPath = "/history"

// undoPanel is the section of the view History that shows the plan of an undo, and asks whether to make it.
type undoPanel struct {
	adminapi.Undone

	Change uint64
	Err    error  // why there is no plan
	Anyway string // the link to a plan that goes ahead while slots have no copy
}

// undoURL returns the link to the plan for a change.
func undoURL(id uint64) string { return fmt.Sprintf("%s?id=%d&confirm=undo", historyPath, id) }

// newUndoPanel plans the undo that r asks for. It returns nil if r asks for none.
func (s *Server) newUndoPanel(r *http.Request) *undoPanel {
	id, _ := idParameter(r, "id") // the list reports a bad ID
	if id == 0 || r.URL.Query().Get("confirm") != "undo" {
		return nil
	}
	incomplete, _ := boolParameter(r, adminapi.IncompleteParameter) // any other value leaves the refusal
	p := &undoPanel{Change: id}
	p.Undone, p.Err = s.ops.Undo(r.Context(), s.caller(r), adminapi.Undo{ID: id}, true, incomplete)
	if errors.Is(p.Err, ops.ErrInexact) {
		p.Anyway = undoURL(id) + "&" + adminapi.IncompleteParameter + "=true"
	}
	return p
}

// FormURL returns where the form posts. It goes ahead without all counts only if the panel has warned of that.
func (p *undoPanel) FormURL() string {
	return fmt.Sprintf("%s?id=%d&%s=%t", historyPath, p.Change, adminapi.IncompleteParameter, p.Warning != "")
}

// postUndo makes the undo that a panel has shown. It then redirects, so that a reload does not repeat it.
func (p *page) postUndo(w http.ResponseWriter, r *http.Request) {
	result, err := p.server.undoByForm(w, r)
	if err != nil {
		p.render(w, r, "page.html", formError(ops.Undo, err))
		return
	}
	http.Redirect(w, r, fmt.Sprintf("%s?undone=%d&by=%d", historyPath, result.Of.ID, result.ID), http.StatusSeeOther)
}

func (s *Server) undoByForm(w http.ResponseWriter, r *http.Request) (adminapi.Undone, error) {
	form, err := s.readForm(w, r)
	id, badID := idParameter(r, "id")
	incomplete, badIncomplete := boolParameter(r, adminapi.IncompleteParameter)
	q := adminapi.Undo{ID: id, Force: form.Get("force") == "true", Plan: form.Get("plan")}
	if err = cmp.Or(err, badID, badIncomplete); err == nil && (q.ID == 0 || q.Plan == "") {
		err = errors.New("the form lacks the change or its plan; use the button Undo of a change")
	}
	if err != nil {
		return adminapi.Undone{}, s.ops.Refuse(s.caller(r), ops.Undo, "", err)
	}
	return s.ops.Undo(r.Context(), s.caller(r), q, false, incomplete)
}

// undoResult returns what postUndo has done before it redirected to r, or "".
func undoResult(r *http.Request) string {
	undone, _ := idParameter(r, "undone") // 0 if it is no ID
	by, _ := idParameter(r, "by")
	if undone == 0 {
		return ""
	}
	return adminapi.DescribeUndo(undone, by)
}
