package main

import (
	"context"
	"strings"

	"callsign.example/callsign"
)

type callsignProgram struct {
	client  *callsign.Client
	session *callsign.Session
}

type callsignLock struct{ *callsign.Lock }

func connectCallsign() (program, error) {
	client, err := callsign.New(callsign.Config{
		Endpoints: strings.Split(*endpoint, ","), CAFile: *caFile, Token: *token,
	})
	if err != nil {
		return nil, err
	}
	return &callsignProgram{client: client}, nil
}

func (p *callsignProgram) openSession() (err error) {
	p.session, err = p.client.NewSession(ctx, callsign.SessionOptions{TTL: ttl})
	return err
}

func (p *callsignProgram) put(name string, value int) error {
	_, err := p.client.Put(ctx, name, 1, uint64(value))
	return err
}

func (p *callsignProgram) get(name string) error {
	_, err := p.client.Get(ctx, name)
	return err
}

func (p *callsignProgram) read(key string) ([]byte, error) {
	value, err := p.client.GetValue(ctx, key)
	return value.Data, err
}

func (p *callsignProgram) set(ctx context.Context, key string, data []byte) error {
	_, err := p.client.SetValue(ctx, key, data)
	return err
}

func (p *callsignProgram) listValues(ctx context.Context, prefix string) (int, error) {
	values, _, err := p.client.ListValues(ctx, prefix)
	return len(values), err
}

func (p *callsignProgram) register(name string) error {
	_, err := p.session.Put(ctx, name, 1, callsign.IfAbsent())
	return err
}

func (p *callsignProgram) lock(name string) (lock, error) {
	held, err := p.session.Lock(ctx, name)
	return callsignLock{held}, err
}

func (p *callsignProgram) count(prefix string) (int, error) { return p.list(prefix) }

func (p *callsignProgram) list(prefix string) (int, error) {
	entries, err := p.client.List(ctx, prefix)
	return len(entries), err
}

// The watch keeps the copy.
func (p *callsignProgram) follow(prefix string) (int, error) {
	untilSynced, cancel := context.WithCancel(ctx)
	defer cancel()
	count := 0
	p.watch(untilSynced, prefix, cancel, func(int64) { count++ })
	return count, nil
}

// Close alone would leave the locks to expire, because their work might still run.
func (p *callsignProgram) stop(locks []lock) error {
	releaseAll(locks)
	return p.session.Close()
}

func (p *callsignProgram) watch(
	ctx context.Context, prefix string, established func(), report func(int64),
) {
	err := p.client.Watch(ctx, prefix, func(event callsign.Event) {
		switch event.Kind {
		case callsign.EventSynced:
			established()
		case callsign.EventPut:
			report(int64(event.Entry.ProcessID))
		}
	})
	if ctx.Err() == nil {
		check(err)
	}
}

func (p *callsignProgram) close() {
	if p.session != nil {
		p.session.Close()
	}
	p.client.Close()
}

func (l callsignLock) lost() bool { return l.Context().Err() != nil }

func (l callsignLock) write(key string, data []byte) error {
	_, err := l.SetValue(ctx, key, data)
	return err
}

func (l callsignLock) release() error { return l.Release(ctx) }
