// Kafka's own KafkaRaftClient on its own log, driven line by line on a virtual clock. tests/simulation/src/quorum/kafka
// supplies the network. The package is Kafka's, because only a hidden constructor takes a queue and a random generator.
//
//   reset CLUSTER_ID                                    forgets all nodes
//   format NODE NOW [ID@HOST:PORT:DIRECTORY_ID,...]     an empty directory, with the initial voters if they are dynamic
//   start NODE NOW SEED DIRECTORY_ID HOST:PORT NAME=VALUE...    a new process; the one before it has ended or crashed
//   poll NODE NOW                                       time has passed
//   request NODE NOW ID HEX                             a request of another node or of a client, without its size
//   response NODE NOW ID HEX                            the response to a `send`, without its size
//   disconnected NODE NOW ID                            a `send` gets no response
//   stop NODE NOW                                       begins a clean stop
//
// The node then runs until it would wait. The answer is a line for each effect, and one closing line:
//
//   send ID PEER HOST:PORT HEX      a request, with its size
//   answer ID HEX                   the response to a `request`, with its size
//   committed END HEX               a batch that it has applied
//   tail HEX                        the batches after its high watermark, when its log has changed
//   snapshot END EPOCH HEX          a snapshot that it has written or fetched
//   synced                          it has waited for its disk
//
//   idle MS                         closing: it needs a `poll` after that time
//   stopped                         closing: the clean stop is complete, or one of KafkaFaults has ended the process
//   failed TEXT                     closing: an exception, or an error code that no correct peer causes

package org.apache.kafka.raft;

import java.io.BufferedOutputStream;
import java.io.BufferedReader;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;

import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.utils.Utils;

public final class RaftJudge {
    private static final int STACK_FRAMES_MAX = 6;

    private final PrintStream out = new PrintStream(new BufferedOutputStream(new FileOutputStream(FileDescriptor.out)));
    private final Map<Integer, Replica> replicas = new HashMap<>();
    private final Map<Integer, String> kafkaAddresses = new HashMap<>();
    private final Path root;
    private String clusterId;

    private RaftJudge(Path root) {
        this.root = root;
    }

    public static void main(String[] arguments) throws IOException {
        // Kafka syncs each append, which costs nothing in memory.
        Path memory = Path.of("/dev/shm");
        Path parent = Files.isWritable(memory) ? memory : Path.of(System.getProperty("java.io.tmpdir"));
        RaftJudge judge = new RaftJudge(Files.createTempDirectory(parent, "corelane-raft-judge"));
        Runtime.getRuntime().addShutdownHook(new Thread(judge::deleteFiles));
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            try {
                judge.out.println(judge.execute(line.split(" ")));
            } catch (Exception error) {
                judge.out.println("failed " + describe(error));
            }
            judge.out.flush();
        }
        System.exit(0);
    }

    /** Returns the closing line. */
    private String execute(String[] words) throws IOException {
        if (words[0].equals("reset")) {
            replicas.values().forEach(Replica::close);
            replicas.clear();
            kafkaAddresses.clear();
            clusterId = words[1];
            return "idle 0";
        }
        int node = Integer.parseInt(words[1]);
        long now = Long.parseLong(words[2]);
        Path directory = root.resolve(words[1]).resolve("__cluster_metadata-0");
        if (words[0].equals("format") || words[0].equals("start")) {
            Optional.ofNullable(replicas.remove(node)).ifPresent(Replica::close);
        }
        if (words[0].equals("format")) {
            Optional<String> voters = Arrays.stream(words).skip(3).findFirst();
            Replica.format(directory, new VirtualTime(now), voters.map(DynamicVoters::parse));
            return "idle 0";
        }
        if (words[0].equals("start")) {
            Map<String, String> settings = Arrays.stream(words).skip(6).map(word -> word.split("=", 2))
                .collect(Collectors.toMap(pair -> pair[0], pair -> pair[1]));
            var identity = new Replica.Identity(clusterId, node, Uuid.fromString(words[4]), words[5]);
            long seed = Long.parseUnsignedLong(words[3]);
            var time = new VirtualTime(now);
            var wire = new Wire(time, kafkaAddresses, out);
            kafkaAddresses.put(node, identity.address());
            replicas.put(node, new Replica(identity, directory, settings, seed, time, wire, out));
        }
        Replica replica = replicas.get(node);
        replica.time.advanceTo(now);
        switch (words[0]) {
            case "start", "poll" -> { }
            case "request" -> replica.serve(Long.parseLong(words[3]), bytesOf(words[4]));
            case "response" -> replica.wire.responded(Integer.parseInt(words[3]), bytesOf(words[4]));
            case "disconnected" -> replica.wire.disconnected(Integer.parseInt(words[3]));
            case "stop" -> replica.stop();
            default -> throw new IllegalArgumentException("unknown command " + words[0]);
        }
        return replica.run();
    }

    private void deleteFiles() {
        try {
            Utils.delete(root.toFile());
        } catch (IOException error) {
            System.err.println("the judge cannot delete " + root + ": " + error);
        }
    }

    private static String describe(Throwable error) {
        String frames = Arrays.stream(error.getStackTrace()).limit(STACK_FRAMES_MAX)
            .map(frame -> frame.getFileName() + ":" + frame.getLineNumber()).collect(Collectors.joining(", "));
        String cause = error.getCause() == null ? "" : "; caused by " + describe(error.getCause());
        return (error + " (" + frames + ")" + cause).replace('\n', ' ');
    }

    private static ByteBuffer bytesOf(String hex) {
        return ByteBuffer.wrap(HexFormat.of().parseHex(hex));
    }
}
