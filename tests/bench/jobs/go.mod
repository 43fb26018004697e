module callsign/tests/bench/jobs

go 1.19

// etcd.go and consul.go take their clients from ../etcd and ../consul, through the workspaces of
// ./bench. So this module alone needs no download, and no newer Go than callsign's client.
require callsign.example/callsign v0.0.0

replace callsign.example/callsign => ../../../client/go
