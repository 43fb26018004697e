package example.callsign;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Installs the package into a repository of its own, and runs the README's program from it. */
class ReadmeTest {
    @TempDir
    private Path folder;

    @Test
    void aNewProjectRunsTheProgram() throws Exception {
        maven("-f", "pom.xml", "-Dcallsign.target=" + folder.resolve("target"), "install");
        Path project = writeProject();
        Path paths = project.resolve("classpath");
        maven("-f", project.toString(), "-Dmdep.outputFile=" + paths, "compile",
                "dependency:build-classpath");
        assertTrue(Files.readString(paths).startsWith(folder.resolve("repository").toString()));

        var java = List.of("java", "--module-path", Files.readString(paths), "--add-modules",
                "example.callsign", "-cp", project.resolve("target/classes").toString(), "Mailer");
        try (var sandbox = new Sandbox("--replicas", "1")) {
            Process program = sandbox.prepare(java).start();
            try {
                assertTrue(program.inputReader().readLine().startsWith("sending mail with token"));
                sandbox.run("pause", "mailer");
                sandbox.run("resume", "mailer");
                List<String> lines = program.inputReader().lines()
                        .dropWhile(line -> line.startsWith("sending")).limit(2).toList();
                assertEquals("waiting again: REMOVED", lines.getFirst());
                assertTrue(lines.getLast().startsWith("sending mail with token"));

                program.toHandle().destroy();
                assertEquals(143, program.waitFor());
                assertEquals("free", sandbox.singleton("mailer").text("state"));
                assertEquals("stopped", sandbox.lastHolder("mailer").text("outcome"));
            } finally {
                program.destroyForcibly();
            }
        }
    }

    private Path writeProject() throws Exception {
        String readme = Files.readString(Path.of("README.md"));
        Path project = folder.resolve("project");
        Path sources = Files.createDirectories(project.resolve("src/main/java"));
        Files.writeString(sources.resolve("Mailer.java"), find(readme, "```java\n(.*?)```"));
        // These versions of the plugins are there without a network.
        String plugins = find(Files.readString(Path.of("pom.xml")),
                "(<pluginManagement>.*</pluginManagement>)");
        Files.writeString(project.resolve("pom.xml"), """
                <project>
                  <modelVersion>4.0.0</modelVersion>
                  <groupId>shop</groupId> <artifactId>mailer</artifactId> <version>1</version>
                  <properties><maven.compiler.release>25</maven.compiler.release></properties>
                  <dependencies>%s</dependencies>
                  <build>%s</build>
                </project>
                """.formatted(find(readme, "```xml\n(.*?)```"), plugins));
        return project;
    }

    private void maven(String... words) throws Exception {
        var command = new ArrayList<>(List.of("mvn", "--batch-mode", "--quiet", "--offline",
                "-Dmaven.repo.local=" + folder.resolve("repository"),
                "-Dmaven.repo.local.tail=" + System.getProperty("localRepository")));
        command.addAll(List.of(words));
        Process maven = new ProcessBuilder(command).redirectErrorStream(true).start();
        String output = maven.inputReader().readAllAsString();
        assertEquals(0, maven.waitFor(), output);
    }

    private static String find(String text, String pattern) {
        return Pattern.compile(pattern, Pattern.DOTALL).matcher(text).results().findFirst()
                .orElseThrow().group(1);
    }
}
