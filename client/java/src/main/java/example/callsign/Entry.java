package example.callsign;

/**
 * A registered name. The numbers are unsigned.
 *
 * @param address that of the node; empty unless it has one and the call has asked for it
 */
public record Entry(String name, long nodeId, long processId, long revision, String address) {
    boolean belongsTo(long node, long process) {
        return nodeId == node && processId == process;
    }
}
