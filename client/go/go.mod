module callsign.example/callsign

go 1.27
