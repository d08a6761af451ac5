package admin

import (
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestBodiesAsSaved(t *testing.T) {
	for form, text := range servertest.SavedForms("{\n\"attr\": {\"owner\": \"Łukasz\"}}") {
		t.Run(form, func(t *testing.T) {
			s, _, _ := recordServer(t)
			runRecordSteps(t, s, "", []recordStep{
				{"PUT /v1/clients/a", "{\n\"tier\": \"\xa3\"}", 400, "line 2: the text is not UTF-8; save it as UTF-8\""},
				{"PUT /v1/clients/a", text, 201, `"owner": "Łukasz"`},
			})
		})
	}
}
