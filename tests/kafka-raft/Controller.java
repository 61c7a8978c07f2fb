// The least controller that Corelane's nodes and the simulation's clients need. It turns their requests into records
// without any validation. Kafka's metadata classes apply every committed record, and write the snapshots.

package org.apache.kafka.raft;

import java.util.ArrayList;
import java.util.List;
import java.util.OptionalInt;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

import org.apache.kafka.common.errors.ApiException;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.message.ControllerRegistrationRequestData;
import org.apache.kafka.common.message.ControllerRegistrationResponseData;
import org.apache.kafka.common.message.IncrementalAlterConfigsRequestData;
import org.apache.kafka.common.message.IncrementalAlterConfigsResponseData;
import org.apache.kafka.common.message.UpdateFeaturesResponseData;
import org.apache.kafka.common.metadata.ConfigRecord;
import org.apache.kafka.common.metadata.FeatureLevelRecord;
import org.apache.kafka.common.metadata.RegisterControllerRecord;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.image.writer.ImageWriterOptions;
import org.apache.kafka.image.writer.RaftSnapshotWriter;
import org.apache.kafka.raft.errors.NotLeaderException;
import org.apache.kafka.server.common.ApiMessageAndVersion;
import org.apache.kafka.server.common.KRaftVersion;
import org.apache.kafka.snapshot.SnapshotReader;

final class Controller implements RaftClient.Listener<ApiMessageAndVersion> {
    private static final int SNAPSHOT_BATCH_RECORDS = 2;
    private static final List<ApiMessage> BOOTSTRAP = List.of(
        new FeatureLevelRecord().setName("metadata.version").setFeatureLevel((short) 30),
        new FeatureLevelRecord().setName("group.version").setFeatureLevel((short) 1),
        new FeatureLevelRecord().setName("transaction.version").setFeatureLevel((short) 2));

    private final RaftClient<ApiMessageAndVersion> client;
    private final long snapshotBytes;
    private final Consumer<Batch<?>> onCommit;
    /** The appends of this epoch, by their last offset. Each completes with whether it is known to be committed. */
    private final TreeMap<Long, CompletableFuture<Boolean>> appends = new TreeMap<>();
    /** Kafka's image forgets the order of a controller's features, which the comparison of snapshots would notice. */
    private final TreeMap<Integer, ApiMessageAndVersion> registrations = new TreeMap<>();
    private MetadataImage image = MetadataImage.EMPTY;
    private long bytesSinceSnapshot = 0;
    private OptionalInt activeEpoch = OptionalInt.empty();

    Controller(RaftClient<ApiMessageAndVersion> client, long snapshotBytes, Consumer<Batch<?>> onCommit) {
        this.client = client;
        this.snapshotBytes = snapshotBytes;
        this.onCommit = onCommit;
    }

    CompletableFuture<ApiMessage> serve(AbstractRequest request) {
        return switch (request.apiKey()) {
            case API_VERSIONS -> CompletableFuture.completedFuture(apiVersions());
            case INCREMENTAL_ALTER_CONFIGS -> alterConfigs(request);
            case CONTROLLER_REGISTRATION -> register(request);
            case UPDATE_FEATURES -> CompletableFuture.completedFuture(upgradeKRaftVersion(request));
            default -> throw new IllegalArgumentException("the judge does not serve " + request.apiKey());
        };
    }

    private static ApiMessage apiVersions() {
        var response = new ApiVersionsResponseData();
        for (ApiKeys api : ApiKeys.controllerApis()) {
            response.apiKeys().add(new ApiVersionsResponseData.ApiVersion()
                .setApiKey(api.id).setMinVersion(api.oldestVersion()).setMaxVersion(api.latestVersion(false)));
        }
        response.supportedFeatures().add(new ApiVersionsResponseData.SupportedFeatureKey()
            .setName(KRaftVersion.FEATURE_NAME).setMinVersion((short) 0).setMaxVersion((short) 1));
        return response;
    }

    private CompletableFuture<ApiMessage> alterConfigs(AbstractRequest request) {
        var response = new IncrementalAlterConfigsResponseData();
        List<ApiMessage> records = new ArrayList<>();
        for (var resource : ((IncrementalAlterConfigsRequestData) request.data()).resources()) {
            response.responses().add(new IncrementalAlterConfigsResponseData.AlterConfigsResourceResponse()
                .setResourceType(resource.resourceType()).setResourceName(resource.resourceName()));
            resource.configs().forEach(config -> records.add(new ConfigRecord().setResourceType(resource.resourceType())
                .setResourceName(resource.resourceName()).setName(config.name()).setValue(config.value())));
        }
        return append(records).thenApply(isCommitted -> isCommitted ? response : notController(request));
    }

    private CompletableFuture<ApiMessage> register(AbstractRequest request) {
        var data = (ControllerRegistrationRequestData) request.data();
        var record = new RegisterControllerRecord().setControllerId(data.controllerId()).setIncarnationId(data.incarnationId());
        data.listeners().forEach(it -> record.endPoints().add(new RegisterControllerRecord.ControllerEndpoint()
            .setName(it.name()).setHost(it.host()).setPort(it.port()).setSecurityProtocol(it.securityProtocol())));
        data.features().forEach(it -> record.features().add(new RegisterControllerRecord.ControllerFeature()
            .setName(it.name()).setMinSupportedVersion(it.minSupportedVersion())
            .setMaxSupportedVersion(it.maxSupportedVersion())));
        return append(List.of(record))
            .thenApply(isCommitted -> isCommitted ? new ControllerRegistrationResponseData() : notController(request));
    }

    /** The simulation updates no other feature. */
    private ApiMessage upgradeKRaftVersion(AbstractRequest request) {
        if (activeEpoch.isEmpty()) {
            return notController(request);
        }
        try {
            client.upgradeKRaftVersion(activeEpoch.getAsInt(), KRaftVersion.KRAFT_VERSION_1, false);
            return new UpdateFeaturesResponseData();
        } catch (NotLeaderException error) {
            return notController(request);
        } catch (ApiException error) {
            return request.getErrorResponse(error).data();
        }
    }

    private static ApiMessage notController(AbstractRequest request) {
        return request.getErrorResponse(Errors.NOT_CONTROLLER.exception()).data();
    }

    private CompletableFuture<Boolean> append(List<ApiMessage> records) {
        if (activeEpoch.isEmpty()) {
            return CompletableFuture.completedFuture(false);
        }
        try {
            var versioned = records.stream().map(record -> new ApiMessageAndVersion(record, (short) 0)).toList();
            long lastOffset = client.prepareAppend(activeEpoch.getAsInt(), versioned);
            client.schedulePreparedAppend();
            return appends.computeIfAbsent(lastOffset, offset -> new CompletableFuture<>());
        } catch (NotLeaderException error) {
            return CompletableFuture.completedFuture(false);
        }
    }

    @Override
    public void handleLeaderChange(LeaderAndEpoch leader) {
        appends.values().forEach(append -> append.complete(false));
        appends.clear();
        activeEpoch = leader.isLeader(client.nodeId().getAsInt()) ? OptionalInt.of(leader.epoch()) : OptionalInt.empty();
        if (image.features().metadataVersion().isEmpty()) {
            append(BOOTSTRAP);
        }
    }

    @Override
    public void handleCommit(BatchReader<ApiMessageAndVersion> reader) {
        try (reader) {
            reader.forEachRemaining(this::apply);
        }
    }

    private void apply(Batch<ApiMessageAndVersion> batch) {
        MetadataDelta delta = new MetadataDelta.Builder().setImage(image).build();
        replay(batch, delta);
        image = delta.apply(new MetadataProvenance(batch.lastOffset(), batch.epoch(), batch.appendTimestamp(), true));
        bytesSinceSnapshot += batch.sizeInBytes();
        onCommit.accept(batch);
        while (!appends.isEmpty() && appends.firstKey() <= batch.lastOffset()) {
            appends.pollFirstEntry().getValue().complete(activeEpoch.equals(OptionalInt.of(batch.epoch())));
        }
    }

    private void replay(Batch<ApiMessageAndVersion> batch, MetadataDelta delta) {
        for (ApiMessageAndVersion record : batch) {
            delta.replay(record.message());
            if (record.message() instanceof RegisterControllerRecord registration) {
                registrations.put(registration.controllerId(), record);
            }
        }
    }

    @Override
    public void handleLoadSnapshot(SnapshotReader<ApiMessageAndVersion> reader) {
        try (reader) {
            MetadataDelta delta = new MetadataDelta.Builder().setImage(image).build();
            reader.forEachRemaining(batch -> replay(batch, delta));
            delta.finishSnapshot();
            image = delta.apply(new MetadataProvenance(reader.lastContainedLogOffset(), reader.lastContainedLogEpoch(),
                reader.lastContainedLogTimestamp(), true));
            bytesSinceSnapshot = 0;
        }
    }

    @Override
    public void handleLoadBootstrap(SnapshotReader<ApiMessageAndVersion> reader) {
        reader.close();
    }

    /** Writes a snapshot if one is due, and returns whether it did. */
    boolean maybeSnapshot() {
        if (bytesSinceSnapshot < snapshotBytes || image.features().metadataVersion().isEmpty()) {
            return false;
        }
        bytesSinceSnapshot = 0;
        var writer = client.createSnapshot(image.provenance().snapshotId(), image.provenance().lastContainedLogTimeMs());
        var options = new ImageWriterOptions.Builder(image).build();
        writer.ifPresent(it -> image.write(new RaftSnapshotWriter(it, SNAPSHOT_BATCH_RECORDS) {
            @Override
            public void write(ApiMessageAndVersion record) {
                super.write(record.message() instanceof RegisterControllerRecord registration
                    ? registrations.get(registration.controllerId()) : record);
            }
        }, options));
        return writer.isPresent();
    }
}
