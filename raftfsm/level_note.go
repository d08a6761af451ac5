package raftfsm

import (
	"fmt"
	"sync"
)

// levelNoteFormat is the second line of the node-id file, from the node's first registration on.
// It protects the data directory from a downgrade: a release with a lower level refuses to
// start, and prints the line in its error. Without the line, that release could discard the bucket
// files before it halts on an unknown Raft log entry. The text must never change.
const levelNoteFormat = "this directory needs feature level %d: upgrade this node"

// levelNote tracks the feature level that the node-id file must name.
type levelNote struct {
	mu     sync.Mutex
	wanted uint64 // highest level that this node has used since its start
	saved  uint64 // level in the file; 0 if it names none
}

// saveLevelNote raises the wanted level to at least level, and writes it to the node-id file if the
// file names a lower one. After a failure, maintenanceLoop retries.
func (n *Node) saveLevelNote(level uint64) {
	note := &n.note
	note.mu.Lock()
	defer note.mu.Unlock()
	note.wanted = max(note.wanted, level)
	if note.wanted <= max(note.saved, firstLevel) {
		return
	}
	text := fmt.Appendf(nil, "%s\n"+levelNoteFormat+"\n", n.id, note.wanted)
	if err := extendFile(nodeIDPath(n.cfg.Dir), text); err != nil {
		n.cfg.Log.Warn("cannot save the feature level of the data directory", "err", err)
		return
	}
	note.saved = note.wanted
}
