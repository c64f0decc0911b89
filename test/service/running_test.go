//go:build service

package service

import (
	"fmt"
	"slices"
	"time"
)

func (h *host) override(settings string) {
	h.write("/etc/systemd/system/sluice.service.d/test.conf", "[Service]\n"+settings+"\n")
	h.run("systemctl daemon-reload")
}

// testStop has, beside the producers, an upstream and a client that have fallen silent midway.
func testStop(h *host, _ format) {
	h.startCore("")
	h.run("systemctl start sluice")
	l := h.load(slices.Repeat([]string{"/run/sluice/http.sock"}, 16)...)
	h.await("sluice route load")
	h.run("systemctl kill -s STOP sluice@core; exec >/dev/null 2>&1; yes | sluice send other - -q -n 127.0.0.1:9800 &")
	silent, err := h.dial("127.0.0.1:9801")
	must(h.t, err)
	defer silent.Close()
	fmt.Fprint(silent, "POST /v1/topics/load/messages HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\nhalf")
	l.more()
	began := time.Now()
	h.want("systemctl stop sluice; systemctl show -P Result sluice", "success") // after 10 s it gives up, and fails
	h.t.Logf("stopped in %s", time.Since(began))
	acknowledged, _ := l.stop()
	h.run("sluice spool stat /var/lib/sluice/sidecar | grep 'last stop *clean'; systemctl kill -s CONT sluice@core; systemctl start sluice")
	h.arrived(acknowledged, "")
}

func testWatchdog(h *host, _ format) {
	h.override("WatchdogSec=6s\nRestartSec=0")
	h.run("systemctl start sluice; sluice send load waits -n 127.0.0.1:9800 --timeout 60s")
	h.await("systemctl show -P StatusText sluice | grep offline")
	h.want("sleep 7; systemctl show -P NRestarts sluice", "0")
	h.run("systemctl kill -s STOP sluice")
	h.await("test $(systemctl show -P NRestarts sluice) = 1; systemctl is-active sluice")
}

func testCrashes(h *host, _ format) {
	h.override("RestartSec=0")
	h.run("systemctl start sluice")
	for i := range 7 { // systemd gives up after five, unless it is told not to
		h.run("systemctl kill -s ABRT sluice")
		h.await(fmt.Sprintf("test $(systemctl show -P NRestarts sluice) = %d; systemctl is-active sluice", i+1))
	}
}

func testReload(h *host, _ format) {
	const file = " /etc/sluice/sluice.yaml; "
	h.startCore("")
	h.run("echo 'reload: {window: 1s}' >>" + file + "systemctl start sluice")
	h.run("echo 'log: {level: debug}' >>" + file + "systemctl reload sluice; systemctl reload sluice@core")
	h.want("sluice config diff", "no changes")
	h.run("sed -i s/9876/9/" + file + "! systemctl reload sluice")
	h.await("journalctl | grep 'rolled back'")
	h.run("echo 'lgo: {}' >>" + file + "! systemctl reload sluice")
	h.run("systemctl restart sluice; sluice send load still -n 127.0.0.1:9800 --timeout 60s")
	h.await("systemctl show -P StatusText sluice | grep 'not in force.*lgo'")
	h.arrived([]string{"still"}, "")
}

func testInstance(h *host, _ format) {
	h.run("umask 077; mkdir -p /etc/credstore; cd /etc/credstore; echo sesame | tee sluice-core.admin sluice-plant.upstream")
	h.startCore(`access: {authentication: true, admin: {user: edge, password: "${credential:sluice-core.admin}"}}`)
	h.run(`sed 's,/lib/sluice,&-plant,; s,/run/sluice,&-plant,; s,sluice.upstream,sluice-plant.upstream,; s,# \(user:\|password:\),\1,' \
		/etc/sluice/sluice.yaml >/etc/sluice/plant.yaml; systemctl start sluice@plant.socket`)
	l := h.load("/run/sluice-plant/http.sock")
	l.more()
	acknowledged, _ := l.stop()
	h.arrived(acknowledged, "--access-key edge --secret-key-file /etc/credstore/sluice-core.admin")
	h.want("sluice config diff --instance plant", "no changes")
}
