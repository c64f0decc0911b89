//go:build system

package guides

// postgresSetup gives a session what Debian's package would: a server on the default port that wants passwords,
// and "sudo -u postgres" for its superuser. The server does not run as root, so it gets a user namespace of its own.
const postgresSetup = `pg=$(printf '%s\n' /usr/lib/postgresql/*/bin | tail -n 1)
as_owner="unshare --ipc --map-user=1 --map-group=1"
$as_owner $pg/initdb -D postgres -U postgres --auth-local=trust --auth-host=scram-sha-256 -E UTF8 --no-sync --wal-segsize=1
$as_owner $pg/postgres -D postgres -h 127.0.0.1 -k @guide -c fsync=off -c dynamic_shared_memory_type=mmap > postgres.log 2>&1 &
while kill -0 $! && ! $pg/pg_isready -q -h @guide; do sleep 0.1; done
sudo() { [ "$1 $2 $3" = "-u postgres psql" ] && PGHOST=@guide PGUSER=postgres $pg/psql "${@:4}"; }`
