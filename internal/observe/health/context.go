package health

import "context"

type registrarKey struct{}

type registrar struct {
	registry *Registry
	role     string
}

// NewContext returns a context in which Register adds parts to a role. It lets a component of a public package
// report problems without having this package in its API.
func NewContext(ctx context.Context, r *Registry, role string) context.Context {
	return context.WithValue(ctx, registrarKey{}, registrar{r, role})
}

// Register adds a part to the registry of a context, if it has one, until remove is called.
func Register(ctx context.Context, part Part) (remove func()) {
	to, ok := ctx.Value(registrarKey{}).(registrar)
	if !ok {
		return func() {}
	}
	return to.registry.Add(to.role, part)
}
