import example.callsign.Client;
import example.callsign.LeadOptions;
import example.callsign.Leadership;
import example.callsign.LeadershipLost;
import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;

/** Competes for names with the Java client, as main.go does: Candidate lead NAME... */
final class Candidate {
    // main.go explains these.
    private static final Duration TTL = Duration.ofSeconds(3);
    private static final Duration STEP = Duration.ofMillis(20);
    private static final Duration WIND_DOWN = Duration.ofMillis(200);
    private static final Duration SHORT_TURN_MAX = Duration.ofMillis(200);
    private static final Duration LONG_TURN = TTL.multipliedBy(2);
    private static final double LONG_SHARE = 0.4;
    private static final Duration REST_MAX = Duration.ofMillis(1500);

    private Candidate() {}

    public static void main(String[] arguments) throws InterruptedException {
        var random = ThreadLocalRandom.current();
        var options = LeadOptions.DEFAULT.withTtl(TTL);
        try (var client = new Client()) {
            while (true) {
                Thread.sleep(random.nextLong(REST_MAX.toMillis()));
                String name = arguments[random.nextInt(1, arguments.length)];
                try {
                    client.lead(name, options, leader -> work(name, leader));
                } catch (LeadershipLost _) {
                    // It competes again.
                }
            }
        }
    }

    private static Void work(String name, Leadership leader) {
        var random = ThreadLocalRandom.current();
        long end = System.nanoTime() + STEP.toNanos() + random.nextLong(SHORT_TURN_MAX.toNanos());
        if (random.nextDouble() < LONG_SHARE) {
            end += LONG_TURN.toNanos();
        }
        long allowed = 0;
        for (long now = System.nanoTime(); now < end; now = System.nanoTime()) {
            if (leader.isLeading()) {
                allowed = now + WIND_DOWN.toNanos();
            }
            if (now >= allowed) {
                break;
            }
            System.out.println("works " + leader.token() + " " + now + " " + name + " 0");
            try {
                Thread.sleep(STEP);
            } catch (InterruptedException _) {
                // The work winds down.
            }
        }
        return null;
    }
}
