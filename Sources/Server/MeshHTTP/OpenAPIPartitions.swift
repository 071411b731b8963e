// SPDX-License-Identifier: Apache-2.0

/// The schemas of `/v1/partitions` and of partial responses.
extension OperatorSchemas {
    /// The member `missing` of a response that can be partial.
    static var missing: Object {
        let range = object(
            ["range": text("The hash slots."), "reason": text("What went wrong, in English.")],
            optional: ["partition": text("Their owner, if they have one.")])
        return OpenAPI.list(range, "The ranges of sites that this response leaves out.")
    }

    static var partitions: Object {
        let load = object([
            "sites": count("The sites that it knows in its range."),
            "links": count("Its links to them."), "records": count("Live application records."),
        ])
        let partition = object(
            [
                "partition": text("Its site."), "range": text("Its hash slots."),
                "state": text("`serving`, `filling` or `unreachable`."),
                "servers": texts("Its servers."), "addresses": texts("Where they are reached."),
            ], optional: ["load": load])
        let outdated = object(
            ["server": text("SITE/NAME.")], optional: ["version": text("Its version of meshd.")])
        return response([
            "centre": text("The central site that all partitions share."),
            "partitions": OpenAPI.list(partition, "By range."),
            "uncovered": texts("The ranges without a partition."),
            "outdated": OpenAPI.list(outdated, "The servers that prevent the first split."),
        ])
    }
}
