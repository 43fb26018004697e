//go:build etcd

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

type etcdProgram struct {
	client  *etcd.Client
	session *concurrency.Session
}

type etcdLock struct {
	mutex   *concurrency.Mutex
	session *concurrency.Session
}

func init() { systems["etcd"] = connectEtcd }

func connectEtcd() (program, error) {
	files := transport.TLSInfo{TrustedCAFile: *caFile, CertFile: *certFile, KeyFile: *keyFile}
	secured, err := files.ClientConfig()
	if err != nil {
		return nil, err
	}
	client, err := etcd.New(etcd.Config{
		Endpoints: strings.Split(*endpoint, ","), TLS: secured, Logger: zap.NewNop(),
		// So that it leaves a frozen member. gRPC allows no shorter interval.
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second,
	})
	if err != nil {
		return nil, err
	}
	return &etcdProgram{client: client}, nil
}

func (p *etcdProgram) openSession() (err error) {
	p.session, err = concurrency.NewSession(p.client, concurrency.WithTTL(int(ttl.Seconds())))
	return err
}

// patiently retries while etcd refuses requests because thousands are not yet applied.
func patiently(request func() error) error {
	for {
		err := request()
		if !errors.Is(err, rpctypes.ErrTooManyRequests) {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (p *etcdProgram) put(name string, value int) error {
	_, err := p.client.Put(ctx, name, strconv.Itoa(value))
	return err
}

func (p *etcdProgram) get(name string) error {
	response, err := p.client.Get(ctx, name)
	if err == nil && response.Count != 1 {
		return fmt.Errorf("%s does not exist", name)
	}
	return err
}

func (p *etcdProgram) read(key string) ([]byte, error) {
	response, err := p.client.Get(ctx, key)
	if err != nil || response.Count != 1 {
		return nil, err
	}
	return response.Kvs[0].Value, nil
}

func (p *etcdProgram) set(ctx context.Context, key string, data []byte) error {
	_, err := p.client.Put(ctx, key, string(data))
	return err
}

func (p *etcdProgram) listValues(ctx context.Context, prefix string) (int, error) {
	response, err := p.client.Get(ctx, prefix, etcd.WithPrefix())
	if err != nil {
		return 0, err
	}
	return len(response.Kvs), nil
}

func (p *etcdProgram) list(prefix string) (int, error) { return p.listValues(ctx, prefix) }

func (p *etcdProgram) follow(prefix string) (int, error) {
	state, err := p.client.Get(ctx, prefix, etcd.WithPrefix())
	if err != nil {
		return 0, err
	}
	copied := make(map[string][]byte, len(state.Kvs))
	for _, pair := range state.Kvs {
		copied[string(pair.Key)] = pair.Value
	}
	untilCreated, cancel := context.WithCancel(ctx)
	defer cancel()
	next := etcd.WithRev(state.Header.Revision + 1)
	created := <-p.client.Watch(untilCreated, prefix, etcd.WithPrefix(), next, etcd.WithCreatedNotify())
	return len(copied), created.Err()
}

func (p *etcdProgram) register(name string) error {
	free := etcd.Compare(etcd.CreateRevision(name), "=", 0)
	put := etcd.OpPut(name, "1", etcd.WithLease(p.session.Lease()))
	response, err := p.client.Txn(ctx).If(free).Then(put).Commit()
	if err == nil && !response.Succeeded {
		return fmt.Errorf("%s exists", name)
	}
	return err
}

func (p *etcdProgram) lock(name string) (lock, error) {
	mutex := concurrency.NewMutex(p.session, name)
	err := patiently(func() error { return mutex.Lock(ctx) })
	return etcdLock{mutex, p.session}, err
}

func (p *etcdProgram) count(prefix string) (int, error) {
	response, err := p.client.Get(ctx, prefix, etcd.WithPrefix(), etcd.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return int(response.Count), nil
}

// Close revokes the lease, which releases all locks with one commit.
func (p *etcdProgram) stop([]lock) error { return p.session.Close() }

func (p *etcdProgram) watch(
	ctx context.Context, prefix string, established func(), report func(int64),
) {
	for response := range p.client.Watch(ctx, prefix, etcd.WithPrefix(), etcd.WithCreatedNotify()) {
		if response.Created {
			established()
		}
		for _, event := range response.Events {
			report(must(strconv.ParseInt(string(event.Kv.Value), 10, 64)))
		}
	}
}

func (p *etcdProgram) close() { p.client.Close() }

func (l etcdLock) lost() bool { return l.session.Ctx().Err() != nil }

func (l etcdLock) write(key string, data []byte) error {
	put := etcd.OpPut(key, string(data))
	response, err := l.session.Client().Txn(ctx).If(l.mutex.IsOwner()).Then(put).Commit()
	if err == nil && !response.Succeeded {
		return errors.New("the lock is lost")
	}
	return err
}

func (l etcdLock) release() error {
	return patiently(func() error { return l.mutex.Unlock(ctx) })
}
