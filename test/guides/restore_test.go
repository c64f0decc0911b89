//go:build system

package guides

// restoreSteps rebuild the core of three of replicate.md as maintain.md and reference/replication.md say: from a
// backup of its slave c, or from that host itself. The edge sends again what the backup lacks.
func restoreSteps(fromBackup bool) []step {
	threeInSync := step{"sluice cluster list --data c\n", "CLUSTER ...\n... serving, 3 in sync\n..."}
	lose := "rm -r a b"
	if fromBackup {
		lose = "rm -r a b c && cp -a backup c"
	}
	return []step{
		{commands: `sluice init -c core.yaml --members a=127.0.0.1:12010,b=127.0.0.1:12020,c=127.0.0.1:12030 \
  --address 127.0.0.1:9441,127.0.0.1:9442,127.0.0.1:9443 > /dev/null
start() { sluice run -c core.yaml --set cluster.self=$1 --set data=$1 --set gateway.listen=127.0.0.1:$2 "${@:3}" >> $1.log 2>&1 & }
start a 9441; a=$!
start b 9442; b=$!
start c 9443; c=$!`},
		threeInSync,
		{commands: `sluice join $(sluice edge token -c core.yaml --id plant-7) -c edge.yaml --data edge > /dev/null
sluice run -c edge.yaml > edge.log 2>&1 &`},
		{"sluice status -c edge.yaml\n", "Status ok ...\n..."},
		{`send() {
  curl -fsS -o /dev/null -d $1 'http://127.0.0.1:9801/v1/topics/readings/messages?ordering_key=k'
  sluice status -c edge.yaml --until-drained > /dev/null
}
send before
kill $c; wait $c
mkdir backup && cp -a c/. backup
start c 9443; c=$!
sluice spool verify backup/broker`, "last stop clean\n...\nfindings 0"},
		threeInSync,
		{commands: `send after
kill -9 $a $b $c; wait $a $b $c || true
` + lose + `
start c 9443 --set broker.replication.role=master --set broker.replication.min_in_sync=1; c=$!`},
		{"sluice replica status --data c\n", "Replica ...\n..."},
		{commands: `sluice replica promote --force --yes --data c > /dev/null
kill $c; wait $c
start c 9443
start a 9441
start b 9442`},
		threeInSync,
		{"sluice status -c edge.yaml\n", "Status ok ...\n..."},
		{`sluice upstream drain core -c edge.yaml > /dev/null
sluice consume readings --from first --count 2 --data a`, "before\nafter"},
	}
}
