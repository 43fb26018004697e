import java.time.Duration;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.IntConsumer;
import java.util.function.IntPredicate;

/** Does one job of ./bench jobs in Java. Options, jobs and output are those of ../jobs/main.go. */
final class Jobs {
    private static final int THREADS = 16;
    private static final int NAMES = 1000;
    private static final int MANY = 10_000; // names in a list
    private static final int WARM_UP = 12; // times the length of the run, for the JVM's compiler

    /** The client of one system. Its constructor takes the options. */
    interface Program {
        void put(String name, int number);

        /** Throws an exception if the name is missing. */
        void get(String name);

        /** Returns the names, in the form in which the client has them. */
        List<?> list(String prefix);

        void close();
    }

    private final Program program;
    private final String prefix;
    private final Duration length;

    private Jobs(Program program, Map<String, String> options) {
        this.program = program;
        prefix = options.get("--prefix");
        length = Duration.ofMillis(Math.round(1000 * Double.parseDouble(options.get("--seconds"))));
    }

    public static void main(String[] words) throws Exception {
        var options = new HashMap<String, String>();
        for (int i = 0; i + 2 < words.length; i += 2) {
            options.put(words[i], words[i + 1]);
        }
        // EtcdProgram is compiled only together with jetcd.
        String kind = words[words.length - 2].equals("etcd") ? "EtcdProgram" : "CallsignProgram";
        var constructor = Class.forName(kind).getDeclaredConstructor(Map.class);
        var program = (Program) constructor.newInstance(options);
        try {
            double rate = new Jobs(program, options).run(words[words.length - 1]);
            System.out.println("{\"rate\": " + rate + "}");
        } finally {
            program.close();
        }
    }

    private double run(String job) throws Exception {
        return switch (job) {
            case "put" -> rate(THREADS, number -> program.put(nameOf(number), number));
            case "get" -> gets();
            case "list-names" -> lists();
            default -> throw new IllegalArgumentException("there is no job " + job);
        };
    }

    private double gets() throws Exception {
        repeat(THREADS, number -> number < NAMES, number -> program.put(nameOf(number), 1));
        return rate(THREADS, number -> program.get(nameOf(number)));
    }

    /** The first run adds the names, and later runs find them. */
    private double lists() throws Exception {
        String listed = "/names" + MANY + "/";
        if (program.list(listed).size() != MANY) {
            IntConsumer add = number -> program.put(listed + "workers/" + number, 42);
            repeat(THREADS, number -> number < MANY, add);
        }
        return rate(1, _ -> {
            if (program.list(listed).size() != MANY) {
                throw new IllegalStateException("a list is incomplete");
            }
        });
    }

    private String nameOf(int number) {
        return prefix + "/" + number % NAMES;
    }

    private double rate(int threads, IntConsumer step) throws Exception {
        measure(threads, length.multipliedBy(WARM_UP), step);
        return measure(threads, length, step);
    }

    private static double measure(int threads, Duration time, IntConsumer step) throws Exception {
        long began = System.nanoTime();
        int done = repeat(threads, _ -> System.nanoTime() - began < time.toNanos(), step);
        return done * 1e9 / (System.nanoTime() - began);
    }

    /** Calls `step` with the numbers from 0, while `goesOn` accepts them. Returns their count. */
    private static int repeat(int threads, IntPredicate goesOn, IntConsumer step) throws Exception {
        var next = new AtomicInteger();
        Callable<Integer> caller = () -> {
            for (int done = 0; ; done++) {
                int number = next.getAndIncrement();
                if (!goesOn.test(number)) {
                    return done;
                }
                step.accept(number);
            }
        };
        int total = 0;
        try (var pool = Executors.newFixedThreadPool(threads)) {
            for (var result : pool.invokeAll(Collections.nCopies(threads, caller))) {
                total += result.get();
            }
        }
        return total;
    }
}
