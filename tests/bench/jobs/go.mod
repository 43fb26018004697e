module callsign/tests/bench/jobs

go 1.19

// etcd.go takes etcd's client from ../etcd, through the workspace that ./bench creates. So this
// module alone needs no download, and no newer Go than the client of callsign.
require callsign.example/callsign v0.0.0

replace callsign.example/callsign => ../../../client/go
