// SPDX-License-Identifier: Apache-2.0

/// The body of `POST /v1/leases/{name}`, which claims or renews a lease.
package struct LeaseRequest: Codable, Sendable {
    /// Identifies the process. It is random, and has up to 64 bytes.
    package var instance: String
    /// Whether the instance holds only while its server reaches most of the site's servers.
    package var majority: Bool?

    package init(instance: String, majority: Bool = false) {
        self.instance = instance
        self.majority = majority
    }
}

/// Whether an instance holds a lease.
package struct LeaseState: Codable, Equatable, Sendable {
    /// Whether the instance that asked is the holder.
    package var held: Bool
    /// The fencing number, which grows with every change of holder; nil unless `held`.
    package var fence: UInt64?
    /// The holder's server, as `SITE/NAME`; nil if none is known.
    package var holder: String?
    /// How long after sending the request the instance may act; 0 unless `held`.
    package var ttlMs: Int

    package init(held: Bool, fence: UInt64?, holder: String?, ttlMs: Int) {
        self.held = held
        self.fence = fence
        self.holder = holder
        self.ttlMs = ttlMs
    }
}

/// The body of `POST /v1/leases/{name}/events`, which also claims or renews the lease.
package struct EventRequest: Codable, Sendable {
    /// An event whose handler has failed.
    package struct Failure: Codable, Sendable {
        /// The event's ID.
        package var id: String
        /// What went wrong.
        package var error: String

        package init(id: String, error: String) {
            self.id = id
            self.error = error
        }
    }

    /// Identifies the process, as in `LeaseRequest`.
    package var instance: String
    /// Whether the instance holds only while its server reaches most of the site's servers.
    package var majority: Bool?
    /// The namespace to consume.
    package var namespace: String
    /// Restricts the keys.
    package var prefix: String?
    /// The ID of the previous event, if it was handled and its writes are stored.
    package var done: String?
    /// The previous event, if its handler failed.
    package var failed: Failure?

    package init(
        instance: String, majority: Bool = false, namespace: String, prefix: String? = nil,
        done: String? = nil, failed: Failure? = nil
    ) {
        self.instance = instance
        self.majority = majority
        self.namespace = namespace
        self.prefix = prefix
        self.done = done
        self.failed = failed
    }
}

/// The response to an `EventRequest`.
package struct EventResponse: Decodable, Sendable {
    /// A change for the holder to handle.
    package struct Event: Decodable, Sendable {
        /// Identifies the event on every server.
        package var id: String
        /// Whether a handler may have been given this event before.
        package var `repeat`: Bool
        /// The change.
        package var record: RecordView

        package init(id: String, isRepeat: Bool, record: RecordView) {
            self.id = id
            self.repeat = isRepeat
            self.record = record
        }
    }

    /// The state of the lease, whose members are at the top level of the JSON.
    package var lease: LeaseState
    /// Nil if no event is due, or the instance is not the holder.
    package var event: Event?

    private enum CodingKeys: String, CodingKey { case event }

    package init(lease: LeaseState, event: Event?) {
        self.lease = lease
        self.event = event
    }

    package init(from decoder: any Decoder) throws {
        lease = try LeaseState(from: decoder)
        event = try decoder.container(keyedBy: CodingKeys.self)
            .decodeIfPresent(Event.self, forKey: .event)
    }
}

extension LeaseState {
    /// Writes the members of a response, in which an absent value is `null`.
    fileprivate func writeMembers(to writer: inout JSONWriter) {
        writer.member("fence", json: fence.map { String($0) } ?? "null")
        writer.member("held", held)
        writer.nested("holder") { if let holder { $0.string(holder) } else { $0.null() } }
        writer.member("ttl_ms", ttlMs)
    }

    package func write(to writer: inout JSONWriter) { writer.object { writeMembers(to: &$0) } }
}

extension EventResponse {
    package func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.nested("event") { writer in
                guard let event else { return writer.null() }
                writer.object { writer in
                    writer.member("id", event.id)
                    writer.nested("record") { event.record.write(to: &$0) }
                    writer.member("repeat", event.repeat)
                }
            }
            lease.writeMembers(to: &writer)
        }
    }
}

/// The response to `GET /v1/leases`.
package struct LeasesView: Codable, Sendable {
    /// One service of a site.
    package struct Lease: Codable, Sendable {
        /// The lease's name.
        package var name: String
        /// The site whose service it is.
        package var site: String
        /// `held`, `vacant`, or `unknown` if the responding server has no recent news.
        package var state: String
        /// The holder's server as `SITE/NAME`, or the last known one if the state is `unknown`.
        package var holder: String?
        /// The latest fencing number.
        package var fence: UInt64
        /// The namespace that the service consumes, if any.
        package var namespace: String?
        /// At most this many events wait; nil unless a consumer holds the lease.
        package var backlog: UInt64?
        /// The events that are set aside.
        package var failed: [FailedEvent] = []

        package init(name: String, site: String, state: String, holder: String?, fence: UInt64) {
            self.name = name
            self.site = site
            self.state = state
            self.holder = holder
            self.fence = fence
        }
    }

    /// An event whose handler keeps failing.
    package struct FailedEvent: Codable, Sendable {
        /// The event's ID.
        package var id: String
        /// Its key, if the record still exists and the client may read it.
        package var key: String?
        /// The handler's last error. Only the holder's server knows it.
        package var error: String?

        package init(id: String, key: String?, error: String?) {
            self.id = id
            self.key = key
            self.error = error
        }
    }

    /// The API version.
    package var v: Int = meshAPIVersion
    /// Sorted by name.
    package var leases: [Lease]

    package init(leases: [Lease]) { self.leases = leases }
}
