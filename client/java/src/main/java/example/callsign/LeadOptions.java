package example.callsign;

import java.time.Duration;
import java.util.Objects;

/**
 * The options of {@link Client#lead}. Begin with {@link #DEFAULT}.
 *
 * @param ttl the time of the lease, from 1 s to 10 min; the work has a quarter of it to stop
 * @param address where others reach the leader, or empty
 */
public record LeadOptions(Duration ttl, Role role, String address) {
    /** A ttl of 10 s, no role and no address. */
    public static final LeadOptions DEFAULT =
            new LeadOptions(Duration.ofSeconds(10), Role.NONE, "");

    /** Tells operators whether a name without a holder needs attention. */
    public enum Role {
        /** The name keeps the role that an earlier holder has given it. */
        NONE,
        /** The name should always have a holder. */
        SERVICE,
        /** The name is free between two runs. */
        JOB
    }

    /** Throws {@link IllegalArgumentException} if the ttl is out of range. */
    public LeadOptions {
        Lease.checkTtl(ttl);
        Objects.requireNonNull(role);
        Objects.requireNonNull(address);
    }

    /** Returns a copy with that ttl. */
    public LeadOptions withTtl(Duration value) {
        return new LeadOptions(value, role, address);
    }

    /** Returns a copy with that role. */
    public LeadOptions withRole(Role value) {
        return new LeadOptions(ttl, value, address);
    }

    /** Returns a copy with that address. */
    public LeadOptions withAddress(String value) {
        return new LeadOptions(ttl, role, value);
    }
}
