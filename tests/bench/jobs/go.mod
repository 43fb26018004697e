module callsign/tests/bench/jobs

go 1.27

// etcd.go and consul.go take their clients from ../etcd and ../consul, through the workspaces of
// ./bench. So this module alone needs no download.
require callsign.example/callsign v0.0.0

replace callsign.example/callsign => ../../../client/go
