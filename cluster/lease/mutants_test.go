package lease

import (
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// mutants returns variants of the protocol that each break one safety rule. A mutant names a
// scenario if only that scenario exposes it. The rule numbers refer to DESIGN.md.
func mutants() []struct {
	name string
	mutant
} {
	return []struct {
		name string
		mutant
	}{
		{"rule 1: the epoch of an earlier process is adopted", mutant{testFaults: testFaults{anyProcess: true}, scenario: chaosScenario}},
		{"rule 2: grants start when the reply arrives", mutant{testFaults: testFaults{countFromReceipt: true}}},
		{"rule 2: clock drift is ignored", mutant{testFaults: testFaults{noDriftFactor: true}}},
		{"rule 3: no guard", mutant{noGuard: true}},
		{"rule 3: no second check", mutant{noSecondCheck: true}},
		{"rule 4: no wait after the start", mutant{testFaults: testFaults{noStartWait: true}, scenario: partitionScenario}},
		{"rule 4: a fenced epoch gets grants", mutant{testFaults: testFaults{ignoreFence: true}}},
		{"rule 5: the epochs of fence votes are not compared", mutant{testFaults: testFaults{noVoterEpoch: true}, scenario: partitionScenario}},
		{"rule 5: the epoch that is taken over is not compared", mutant{noNodeEpoch: true}},
		{"rule 6: buckets start full", mutant{startFull: true}},
		{"rule 7: voters change without reports", mutant{testFaults: testFaults{noReport: true}, scenario: votersScenario}},
		{"rule 7: votes move without reports", mutant{testFaults: testFaults{noReport: true}, scenario: movingVotesScenario}},
		{"handover: slots are not frozen", mutant{moveMutant: moveMutant{noFreeze: true}, scenario: handoverScenario}},
		{"handover: a timeout unfreezes slots", mutant{testFaults: testFaults{openByTimeout: true}, scenario: handoverScenario}},
		{"handover: the checksum is not compared", mutant{testFaults: testFaults{anyDigest: true}, scenario: handoverScenario}},
		{"handover: absolute times are sent", mutant{moveMutant: moveMutant{absolute: true}, scenario: handoverScenario}},
		{"handover: the receipt does not wait for the disk", mutant{moveMutant: moveMutant{ackEarly: true}, scenario: handoverScenario}},
		{"handover: data from any sender is accepted", mutant{moveMutant: moveMutant{anyCopy: true}, scenario: handoverScenario}},
		{"handover: the old owner's epoch is not compared", mutant{moveMutant: moveMutant{anyFromEpoch: true}, scenario: handoverScenario}},
		{"handover: the new owner's epoch is not compared", mutant{moveMutant: moveMutant{anyToEpoch: true}, scenario: handoverScenario}},
		{"handover: versions are not compared", mutant{moveMutant: moveMutant{anyVersion: true}, scenario: handoverScenario}},
		{"handover: an owner uses data of any version", mutant{moveMutant: moveMutant{anyData: true}, scenario: handoverScenario}},
		{"handover: slots move before their owner has caught up", mutant{moveMutant: moveMutant{unprepared: true}, scenario: crashScenario}},
		{"replica: a takeover does not empty strict buckets", mutant{replicaMutant: replicaMutant{noLossInstant: true}, scenario: crashScenario}},
		{"replica: a takeover uses data of any version", mutant{replicaMutant: replicaMutant{anyReplica: true}, scenario: handoverScenario}},
		{"replica: a restart uses the older of disk and replica", mutant{replicaMutant: replicaMutant{olderTaken: true}, scenario: crashScenario}},
		{"replica: a restart skips slots with an outdated version on disk", mutant{replicaMutant: replicaMutant{sameVersion: true}, scenario: crashScenario}},
		{"replica: handover data is kept after its sender restarts", mutant{replicaMutant: replicaMutant{keepHandoverData: true}, scenario: handoverScenario}},
	}
}

// TestMutants checks the simulator itself: breaking any one safety rule must violate an invariant
// within 150 seeds.
func TestMutants(t *testing.T) {
	servertest.Long(t)
	const within = 150
	for _, m := range mutants() {
		t.Run(m.name, func(t *testing.T) {
			for seed := uint64(1); seed <= within; seed++ {
				if err := newWorld(seed, m.mutant).run(); err != nil {
					t.Log(err)
					return
				}
			}
			t.Errorf("not detected in %d seeds", within)
		})
	}
}
