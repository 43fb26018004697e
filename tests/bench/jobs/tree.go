//go:build consul

package main

import (
	"crypto/sha256"
	"fmt"
	"log"
	"strconv"

	"github.com/hashicorp/consul/api"
)

const (
	treeKeys           = 100_000
	treeFolders        = 10
	treeValueBytes     = 100
	keysPerTransaction = 50
)

// treeKey ends in a hash, as most of Vault's keys do.
func treeKey(number int) string {
	return fmt.Sprintf("%s/%x", name(number%treeFolders), sha256.Sum256([]byte(strconv.Itoa(number))))
}

func fillTree() figures {
	a := connectAgent()
	value := checkpoint[:treeValueBytes]
	forEachNumber(treeKeys/keysPerTransaction, func(number int) {
		operations := make(api.KVTxnOps, keysPerTransaction)
		for i := range operations {
			key := treeKey(number*keysPerTransaction + i)
			operations[i] = &api.KVTxnOp{Verb: api.KVSet, Key: key, Value: value}
		}
		committed, response, _, err := a.KV().Txn(operations, nil)
		check(err)
		if !committed {
			log.Fatal(response.Errors[0].What)
		}
	})
	return figures{"keys": treeKeys}
}

// listTree sends the request with which Vault lists a folder.
func listTree() figures {
	a := connectAgent()
	lists := 0.0
	result := rate(1, func(_, _ int) {
		folders, _, err := a.KV().Keys(*prefix+"/", "/", nil)
		check(err)
		if len(folders) != treeFolders {
			log.Fatalf("the list has %d folders", len(folders))
		}
		lists++
	})
	result["lists"] = lists
	return result
}
