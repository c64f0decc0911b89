package fetch

import (
	"context"
	"sync"
	"time"
)

// drainPeriod is how long a stop waits to acknowledge what is stored.
const drainPeriod = 2 * time.Second

// Lingering returns a context that ends a little later than ctx, so that a clean stop makes no duplicates.
func Lingering(ctx context.Context) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(drainPeriod, cancel) })
	return later, func() { stop(); cancel() }
}

// Start runs f in a goroutine, and returns a function that cancels it and waits for its end.
func Start(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() { cancel(); running.Wait() }
}
