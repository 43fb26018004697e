package main

import (
	"fmt"
	"log"
)

const listers = 4 // goroutines

// lists repeats read on a prefix with count items. The first run adds them, and later ones find them.
func lists(
	prefix string, count int, add func(program, string) error, read func(program, string) (int, error),
) figures {
	p := must(connect())
	defer p.close()
	if must(read(p, prefix)) != count {
		parallel(goroutines, func(worker int) {
			for number := worker; number < count; number += goroutines {
				check(add(p, fmt.Sprint(prefix, "workers/", number)))
			}
		})
	}
	return rate(listers, func(_, _ int) {
		if found := must(read(p, prefix)); found != count {
			log.Fatalf("a list has %d of %d items", found, count)
		}
	})
}

func listsOfNames(count int, read func(program, string) (int, error)) figures {
	add := func(p program, name string) error { return p.put(name, 42) }
	return lists(fmt.Sprintf("/names%d/", count), count, add, read)
}

func listsOfValues() figures {
	add := func(p program, key string) error { return p.set(ctx, key, checkpoint) }
	read := func(p program, prefix string) (int, error) { return p.listValues(ctx, prefix) }
	return lists("/listed/", 1000, add, read)
}
