module callsign/tests/chaos/sharing

go 1.27

require (
	callsign.example/callsign v0.0.0
	github.com/anishathalye/porcupine v1.3.1
)

replace callsign.example/callsign => ../../../client/go
