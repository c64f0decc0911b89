package upstream

import "github.com/sluicemq/sluice/upstream/postgres"

// PostgresOptions configure a PostgreSQL sender. It needs URL, a user, and either Table or Statement.
type PostgresOptions = postgres.Options

// NewPostgres returns a sender to a PostgreSQL database. It opens no connection. docs/upstreams/postgresql.md says what it promises.
func NewPostgres(o PostgresOptions) (Pipeliner, error) { return wrap(postgres.New(o)) }
