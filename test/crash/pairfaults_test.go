//go:build system

package crash

import (
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/test/harness/history"
)

// A pairFault is something that happens to a pair under load, and the operator's response.
type pairFault struct {
	name   string
	strike func(p *pair, w *history.Load)
	// repair leads back to a master and a slave. serve sends messages through the current master.
	repair func(p *pair, serve func())
}

var (
	slaveCrashes = pairFault{
		name:   "slave crashes",
		strike: crashSlave,
		repair: func(p *pair, _ func()) { p.slave.restart() },
	}
	slaveLosesDisk = pairFault{
		name:   "slave loses its disk",
		strike: crashSlave,
		repair: func(p *pair, _ func()) {
			p.slave.loseDisk()
			p.slave.Start()
		},
	}
	slaveResyncs = pairFault{
		name:   "slave is resynchronized",
		strike: func(p *pair, _ *history.Load) { p.slave.Command("replica", "resync", "--yes") },
		repair: func(*pair, func()) {},
	}
	masterCrashes = pairFault{
		name:   "master crashes",
		strike: crashMaster,
		repair: func(p *pair, _ func()) { p.master.restart() },
	}
	bothCrash = pairFault{
		name:   "both crash",
		strike: crashTogether,
		repair: func(p *pair, _ func()) { p.restartBoth() },
	}
	masterLosesDisk = pairFault{
		name:   "master loses its disk",
		strike: crashMaster,
		repair: replaceMasterDisk,
	}
	// The old master returns with its uncommitted tail, and is still configured as the master.
	masterIsReplaced = pairFault{
		name:   "master crashes and returns after a promotion",
		strike: crashMaster,
		repair: func(p *pair, serve func()) {
			p.promoteSurvivor(true)
			serve()
			p.slave.restart()
			p.restoreConfiguration()
		},
	}
	// Only what the slave had made durable survives.
	onlySlaveReturns = pairFault{
		name:   "both crash and the master loses its disk",
		strike: crashTogether,
		repair: recoverFromSlave,
	}
	// The master must acknowledge nothing between the two crashes.
	masterFollowsSlave = pairFault{
		name: "slave crashes, then the master loses its disk",
		strike: func(p *pair, w *history.Load) {
			crashSlave(p, w)
			p.master.Await("a suspended master", func(s replica.Status) bool { return s.State == replica.Suspended })
			p.master.crash()
		},
		repair: recoverFromSlave,
	}
	plannedSwitch = pairFault{
		name: "planned switch",
		strike: func(p *pair, _ *history.Load) {
			p.slave.Command("replica", "promote")
			p.master, p.slave = p.slave, p.master
		},
		repair: func(p *pair, _ func()) { p.restoreConfiguration() },
	}
)

func crashSlave(p *pair, w *history.Load) {
	p.slave.awaitCrashPoint(w)
	p.slave.crash()
}

func crashMaster(p *pair, w *history.Load) {
	p.master.awaitCrashPoint(w)
	p.master.crash()
}

func crashTogether(p *pair, w *history.Load) {
	p.slave.awaitCrashPoint(w)
	p.crashBoth()
}

func replaceMasterDisk(p *pair, serve func()) {
	p.master.loseDisk()
	p.promoteSurvivor(false)
	serve()
	p.slave.Configure(replica.Slave, 2)
	p.slave.Start()
	p.restoreConfiguration()
}

func recoverFromSlave(p *pair, serve func()) {
	p.slave.restart()
	replaceMasterDisk(p, serve)
}
