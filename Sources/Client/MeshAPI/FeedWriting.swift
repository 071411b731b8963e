// SPDX-License-Identifier: Apache-2.0

extension FeedPage {
    /// Writes the page as JSON, with the same bytes as `MeshJSON.encode`.
    public func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.member("caught_up", caughtUp)
            writer.array("events", events) { $1.write(to: &$0) }
            if let expired { writer.dictionary("expired", expired) { $0.number($1) } }
            if let missedRemovals {
                writer.array("missed_removals", missedRemovals) { $0.string($1) }
            }
            if let missing { writer.array("missing", missing) { $1.write(to: &$0) } }
            writer.nested("progress") { progress.write(to: &$0) }
        }
    }
}

extension FeedProgressUpdate {
    func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.member("cursor", cursor)
            writer.dictionary("scopes", scopes) { writer, entries in
                writer.dictionary(entries) { writer, value in
                    if let value { writer.string(value) } else { writer.null() }
                }
            }
        }
    }
}

extension ErasedRecords {
    func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.member("before_ms", beforeMs)
            writer.member("domain", domain)
            // A place is a position in an author's log, and `life` is the log's writer generation.
            writer.array("places", places) { writer, place in
                writer.object { writer in
                    writer.member("author", place.author)
                    writer.member("life", place.life)
                    writer.member("sequence", place.sequence)
                }
            }
            writer.member("salt", salt)
            writer.array("targets", targets) { writer, target in
                writer.object { writer in
                    writer.member("hash", target.hash)
                    writer.member("prefix", target.prefix)
                }
            }
        }
    }
}

extension FeedEvent {
    func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.member("author", author)
            writer.member("base64", base64)
            writer.member("content_type", contentType)
            writer.member("deleted", deleted)
            if let erased { writer.nested("erased") { erased.write(to: &$0) } }
            writer.member("etag", etag)
            writer.member("expires", expires)
            writer.member("id", id)
            writer.member("key", key)
            writer.member("life", life)
            writer.member("merge", merge)
            writer.member("namespace", namespace)
            if let numbers { writer.array("numbers", numbers) { $1.write(to: &$0) } }
            writer.member("origin", origin)
            writer.member("removal", removal)
            writer.member("scope", scope)
            writer.member("sequence", sequence)
            writer.member("siblings", siblings)
            writer.member("site", site)
            writer.member("text", text)
            writer.member("type", type.rawValue)
            writer.member("writer", self.writer)
            writer.member("written_ms", writtenMs)
        }
    }
}
