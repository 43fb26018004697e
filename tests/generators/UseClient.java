// Uses the client from openapi-generator under `callsign run scheduler`, and reads the ids of that.

import java.math.BigInteger;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.DefaultApi;
import org.openapitools.client.model.Owner;
import org.openapitools.client.model.U64Input;

final class UseClient {
    private static void check(boolean condition, Object subject) {
        if (!condition) {
            throw new AssertionError(subject);
        }
    }

    public static void main(String[] args) throws ApiException {
        var client = new ApiClient();
        client.updateBaseUri(System.getenv("CALLSIGN_ENDPOINTS"));
        var api = new DefaultApi(client);

        var entry = api.getName("scheduler", null, null, null, null, null, null, null, null);
        check(entry.getRevision().toString().equals(System.getenv("CALLSIGN_REVISION")), entry);

        // Only the exact id finds the lease.
        var node = api.getNode(entry.getNodeId(), null, null, null);
        check(node.getAttributes().containsKey("callsign.lead"), node);

        var page = api.listSingletons(
            null, null, "scheduler", null, null, null, null, null, null, null, null, null);
        var holder = page.getSingletons().get(0).getHolder();
        check(holder.getNodeId().equals(entry.getNodeId()), holder);
        check(holder.getProcessId().equals(entry.getProcessId()), holder);

        var largestId = new BigInteger("18446744073709551615");
        var largest = new U64Input(largestId);
        var owner = new Owner().nodeId(largest).processId(largest);
        var written = api.putName("w/a", owner, null, null, null, null, null);
        check(written.getNodeId().equals(largestId), written);

        System.out.println("openapi-generator: passed");
    }
}
