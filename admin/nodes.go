package admin

import (
	"cmp"
	"context"
	"net/http"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/adminapi"
)

// changeNode returns the handler that does the work of RL.NODE.verb.
func (s *Server) changeNode(verb string, change ops.NodeChange) apiHandler {
	return func(w http.ResponseWriter, r *http.Request) error {
		var q adminapi.NodeName
		err := s.readObject(w, r, &q, func() bool { return q.Name != "" }, `{"name": "n3"}`)
		if err := cmp.Or(err, refuseConditions(r), refuseQuery(r)); err != nil {
			return s.ops.Refuse(s.caller(r), ops.NodeAction(verb), "", err)
		}
		// A node that removes itself begins to stop, and must still send the result. The change has its own timeout.
		_, err = ops.Wait(context.WithoutCancel(r.Context()), func(done func(struct{}, error)) {
			s.ops.ChangeNode(s.caller(r), verb, q.Name, change, func(err error) { done(struct{}{}, err) })
		})
		return respond(w, q, err)
	}
}
