module writers

go 1.27

require callsign.example/callsign v0.0.0

replace callsign.example/callsign => ../../../client/go
