// One of several instances works at a time. From the root of the checkout, with Java 25:
//
//   java -cp "$(client/java/check --classpath build)" client/examples/Election.java [NAME]
//
// client/java/README.md explains the package, and the CALLSIGN_ variables that it reads.

import example.callsign.Client;
import example.callsign.Leadership;
import example.callsign.LeadershipLost;

final class Election {
    private Election() { }

    public static void main(String[] args) {
        String name = args.length > 0 ? args[0] : "scheduler";
        try (var client = new Client()) {
            while (true) {
                try {
                    client.lead(name, leader -> work(name, leader));
                } catch (LeadershipLost e) {
                    System.err.println("giving up " + name + ": " + e.cause());
                }
            }
        } catch (InterruptedException _) {
            // The JVM exits, as after SIGTERM. The work has stopped, and the lock is released.
        }
    }

    /**
     * Your work goes here. A step must end within a quarter of the ttl, which is 10 s. Send the
     * fencing token with every change to a database, which must refuse lower ones.
     */
    private static Void work(String name, Leadership leader) throws InterruptedException {
        while (leader.isLeading()) {
            System.out.println("work " + name + " " + leader.token()); // for the sandbox's drill
            Thread.sleep(200);
        }
        return null;
    }
}
