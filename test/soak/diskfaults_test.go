//go:build soak

package soak

import (
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/test/soak/ledger"
)

func fillDisk(st step) {
	st.causes.add(fullDisk)
	st.removeLaggard()
	release := st.victim().disk.FS.Fill()
	st.sleep(st.hold)
	release()
}

// wipeEdge installs the image again, with its used token.
func wipeEdge(st step) {
	h := st.victim()
	powerOff(h)
	st.consumer.seek(ledger.Offsets{})
	st.checkLedger()
	st.ledger.Wipe(st.name)
	st.directory.excuse(st.name, time.Time{})
	h.disk.Replace()
	st.causes.add(refused)
	st.installToken()
	st.startOnOtherDisk(h)
	st.admit()
}

func restoreEdge(st step) { st.rollBack(1, func() { st.sleep(st.hold) }) }

func freezeRoot(st step) { st.rollBack(2, func() { st.sleep(st.hold) }) }

// restoreOutdatedBackup restores an edge after the core has deleted commands that the backup lacks.
func restoreOutdatedBackup(st step) { st.rollBack(1, func() { st.core.turnOver(commands) }) }

// rollBack takes an edge back to one backup, once or repeatedly. Each time, the edge first runs during meanwhile.
func (st step) rollBack(times int, meanwhile func()) {
	st.backups.RLock()
	defer st.backups.RUnlock()
	h := st.victim()
	st.backUpDrained(h)
	kept, backedUp := st.consumer.position(), time.Now()
	start(h)
	for range times {
		started := time.Now()
		st.await("a command after the backup", func() error { return st.ledger.Flows(st.core.name, st.name, started) })
		meanwhile()
		powerOff(h)
		st.goBack()
		st.consumer.seek(kept)
		st.checkLedger()
		st.ledger.Restore(st.name, kept)
		st.directory.excuse(st.name, backedUp)
		h.restoreBackup()
		st.startOnOtherDisk(h)
	}
}

// backUpDrained stops the process and makes a backup without a backlog, which a restored edge would send twice if the core has deleted it.
func (at *site) backUpDrained(h *host) {
	at.sending.Lock()
	defer at.sending.Unlock()
	at.await("an empty backlog at "+h.name, func() error {
		s, err := h.status()
		if err != nil {
			return err
		}
		if s.Undelivered.Total > 0 {
			return fmt.Errorf("%d messages are undelivered", s.Undelivered.Total)
		}
		if !h.stop() {
			start(h)
			return errors.New("the shutdown may not have saved the cursors")
		}
		return nil
	})
	h.backUp()
}

func wipeReplica(st step) {
	h := st.victim()
	st.replaceDisk(h, h.disk.Replace)
}

func restoreReplica(st step) {
	h := st.victim()
	h.stop()
	h.backUp()
	start(h)
	st.sleep(st.hold)
	st.replaceDisk(h, h.restoreBackup)
}

// replaceDisk takes a disk from a replica group. A group survives the loss of one only, so it must be whole before and after.
func (st step) replaceDisk(h *host, replace func()) {
	st.awaitInSync()
	powerOff(h)
	// On a slow machine, a pair's master can begin to run alone at any moment, and then has the only copy.
	hasMaster := func() error {
		_, err := st.master()
		return err
	}
	if st.kind == pair && st.poll(time.Minute, hasMaster) != nil {
		st.note("spares the disk, because the peer has not taken over")
		powerOn(h)
		return
	}
	replace()
	st.startOnOtherDisk(h)
	st.awaitInSync()
}

// backUp copies the data directory of a stopped process.
func (h *host) backUp() {
	h.must(copyTree(h.backing(), h.file(".backup")))
}

func (h *host) restoreBackup() {
	h.disk.RestoreEdited(func() error { return copyTree(h.file(".backup"), h.backing()) })
}

func (st step) startOnOtherDisk(h *host) {
	st.note("has replaced the disk")
	st.causes.add(lostDisk)
	h.boot()
	start(h)
}
