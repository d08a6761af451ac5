package admin

import (
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// showVerdicts adds a finding for each verdict of package fitness.
func (f *findings) showVerdicts(verdicts []activity.Verdict) {
	for _, v := range verdicts {
		add := f.add
		if v.Note {
			add = f.note
		}
		add(topicOf(v.Cause), display.Readable(v.Node), display.Readable(v.Describe()), display.Readable(v.Advice))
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
