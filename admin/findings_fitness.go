package admin

import (
	"strings"

	"github.com/rlserver/rlserver/internal/format/adminapi"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/internal/report/display"
)

// showVerdicts adds a finding for each verdict of package fitness.
func (f *findings) showVerdicts(verdicts []activity.Verdict) {
	for _, v := range verdicts {
		*f = append(*f, adminapi.Finding{
			Topic: topicOf(v.Cause), Node: display.Readable(v.Node), Note: v.Note,
			Problem: display.Readable(strings.TrimPrefix(v.Node+" "+v.Describe(), " ")) + ".",
			Action:  display.Readable(v.Advice),
		})
	}
}

func topicOf(cause activity.Cause) string {
	switch cause {
	case activity.HangingDisk, activity.SlowDisk:
		return adminapi.TopicDisk
	case activity.DateDiffers:
		return adminapi.TopicServer
	case activity.ClosedPort, activity.SlowNode, activity.BadLink, activity.LateRequests, activity.ShortOfCPU:
		return adminapi.TopicFallbacks
	default:
		return adminapi.TopicMembers
	}
}
