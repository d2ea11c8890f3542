package ringlog.kafkatests;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import javax.net.SocketFactory;
import org.apache.kafka.clients.admin.AdminClientConfig;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsTopic;
import org.apache.kafka.common.message.ListOffsetsResponseData.ListOffsetsPartitionResponse;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.ApiVersionsRequest;
import org.apache.kafka.common.requests.ApiVersionsResponse;
import org.apache.kafka.common.requests.DescribeAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsResponse;
import org.apache.kafka.common.requests.DescribeConfigsRequest;
import org.apache.kafka.common.requests.DescribeConfigsResponse;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.common.requests.ListOffsetsResponse;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslHandshakeRequest;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;
import org.apache.kafka.common.test.JaasUtils;

/**
 * Blocking requests to one listener of one node. An Admin client would choose the node itself, and its thread would trip
 * Kafka's thread leak check.
 */
record NodeClient(Topology topology, int id, Role role) {
    private static final int TIMEOUT_MS = 15_000;

    ApiVersionsResponseData apiVersions() throws IOException {
        return ((ApiVersionsResponse) send(new ApiVersionsRequest.Builder().build())).data();
    }

    /** @param topics null for all; none is created */
    MetadataResponse metadata(List<String> topics) throws IOException {
        return (MetadataResponse) send(new MetadataRequest.Builder(topics, false).build());
    }

    Optional<MetadataResponse.TopicMetadata> topic(String name) throws IOException {
        return metadata(List.of(name)).topicMetadata().stream().filter(topic -> topic.error() == Errors.NONE).findAny();
    }

    Optional<MetadataResponse.PartitionMetadata> partition(TopicPartition wanted) throws IOException {
        return topic(wanted.topic()).stream()
            .flatMap(topic -> topic.partitionMetadata().stream())
            .filter(partition -> partition.partition() == wanted.partition())
            .findAny();
    }

    List<AclBinding> acls(AclBindingFilter filter) throws IOException {
        var response = (DescribeAclsResponse) send(new DescribeAclsRequest.Builder(filter).build());
        response.error().error().maybeThrow();
        return DescribeAclsResponse.aclBindings(response.acls());
    }

    /** Followers respond too. @param sentinel one of the negative timestamps of {@code ListOffsetsRequest} */
    ListOffsetsPartitionResponse listOffset(TopicPartition partition, long sentinel) throws IOException {
        var topic = new ListOffsetsTopic().setName(partition.topic())
            .setPartitions(List.of(new ListOffsetsPartition().setPartitionIndex(partition.partition()).setTimestamp(sentinel)));
        var request = ListOffsetsRequest.Builder
            .forReplica(ApiKeys.LIST_OFFSETS.latestVersion(false), ListOffsetsRequest.DEBUGGING_REPLICA_ID)
            .setTargetTimes(List.of(topic));
        var result = ((ListOffsetsResponse) send(request.build())).topics().get(0).partitions().get(0);
        Errors.forCode(result.errorCode()).maybeThrow();
        return result;
    }

    /** The settings in effect on this node, dynamic ones included. */
    Map<String, String> configs() throws IOException {
        return configs(ConfigResource.Type.BROKER, String.valueOf(id));
    }

    Map<String, String> configs(ConfigResource.Type type, String name) throws IOException {
        var resource = new DescribeConfigsRequestData.DescribeConfigsResource()
            .setResourceType(type.id())
            .setResourceName(name)
            .setConfigurationKeys(null);
        var request = new DescribeConfigsRequest.Builder(new DescribeConfigsRequestData().setResources(List.of(resource)));
        var result = ((DescribeConfigsResponse) send(request.build())).data().results().get(0);
        Errors.forCode(result.errorCode()).maybeThrow();

        Map<String, String> configs = new HashMap<>();
        result.configs().forEach(config -> configs.put(config.name(), config.value()));
        return configs;
    }

    AbstractResponse send(AbstractRequest request) throws IOException {
        try (Socket socket = socketFactory().createSocket("localhost", topology.port(id, role))) {
            socket.setSoTimeout(TIMEOUT_MS);
            socket.setTcpNoDelay(true);
            if (topology.protocol(role) == SecurityProtocol.SASL_PLAINTEXT) {
                authenticate(socket);
            }
            return exchange(request, socket);
        }
    }

    private SocketFactory socketFactory() {
        if (topology.protocol(role) != SecurityProtocol.SSL) {
            return SocketFactory.getDefault();
        }
        try (var factory = new DefaultSslEngineFactory()) {
            factory.configure(new AdminClientConfig(topology.clientConfigs(role)).values());
            return factory.sslContext().getSocketFactory();
        }
    }

    private static AbstractResponse exchange(AbstractRequest request, Socket socket) throws IOException {
        var header = new RequestHeader(request.apiKey(), request.version(), "harness", 0);
        ByteBuffer bytes = request.serializeWithHeader(header);
        socket.getOutputStream().write(ByteBuffer.allocate(Integer.BYTES + bytes.remaining()).putInt(bytes.remaining()).put(bytes).array());

        var input = new DataInputStream(socket.getInputStream());
        byte[] response = new byte[input.readInt()];
        input.readFully(response);
        return AbstractResponse.parseResponse(ByteBuffer.wrap(response), header);
    }

    private static void authenticate(Socket socket) throws IOException {
        var handshake = new SaslHandshakeRequestData().setMechanism("PLAIN");
        exchange(new SaslHandshakeRequest.Builder(handshake).build(), socket);

        String token = "\0" + JaasUtils.KAFKA_PLAIN_ADMIN + "\0" + JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD;
        var credentials = new SaslAuthenticateRequestData().setAuthBytes(token.getBytes(StandardCharsets.UTF_8));
        exchange(new SaslAuthenticateRequest.Builder(credentials).build(), socket);
    }
}
