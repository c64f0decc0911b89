// Command mochi is the MQTT baseline of BenchmarkSpeed: mochi-mqtt alone, which acknowledges messages
// and stores nothing. Its argument is the address to listen on.
package main

import (
	"context"
	"errors"
	"log"
	"log/slog"
	"net"
	"os"

	mochi "github.com/mochi-mqtt/server/v2"
	"github.com/mochi-mqtt/server/v2/hooks/auth"

	"github.com/sluicemq/sluice/sockets"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: mochi HOST:PORT")
	}
	server := mochi.New(&mochi.Options{Logger: slog.New(slog.DiscardHandler)})
	l, err := net.Listen("tcp", os.Args[1])
	if err = errors.Join(err, server.AddHook(new(auth.AllowHook), nil)); err != nil {
		log.Fatal(err)
	}
	sockets.Serve(context.Background(), l, func(conn net.Conn) { _ = server.EstablishConnection("tcp", conn) })
}
