// SPDX-License-Identifier: Apache-2.0

import CNATS
import MeshBridgeCore

/// The management operations on one stream.
struct NATSStream {
    /// How a missing stream is created.
    struct Spec {
        var subject: String?
        var replicas: Int64 = 1
        var bytesMax: Int64?
        /// The limit to use if the account requires one.
        var fallbackBytesMax: Int64?
    }

    private static let setupTimeout: Duration = .seconds(2)
    private static let setupPollMs: Int64 = 10

    let connection: NATSConnection
    let name: String

    var missing: BridgeError { BridgeError("NATS: the stream \(name) does not exist") }

    var needsLimit: BridgeError {
        BridgeError("NATS: the account requires a size for the stream \(name); set 'max_bytes'")
    }

    func state() throws -> StreamState? {
        var info: UnsafeMutablePointer<jsStreamInfo>?
        let status = js_GetStreamInfo(&info, connection.jetStream, name, nil, nil)
        defer { jsStreamInfo_Destroy(info) }
        if status == NATS_NOT_FOUND { return nil }
        if status == NATS_NO_RESPONDERS { throw BridgeError("NATS: JetStream is not enabled") }
        try connection.check(status)
        guard let info = info?.pointee, let config = info.Config?.pointee else { return nil }
        var state = StreamState()
        (state.created, state.firstTime) = (info.Created, info.State.FirstTime)
        (state.first, state.last) = (info.State.FirstSeq, info.State.LastSeq)
        state.replicas = config.Replicas
        state.subjects = UnsafeBufferPointer(start: config.Subjects, count: Int(config.SubjectsLen))
            .compactMap { String(nullable: $0) }
        state.refusesWhenFull =
            config.Discard == js_DiscardNew
            && max(config.MaxMsgs, config.MaxBytes, config.MaxMsgsPerSubject) > 0
        state.removesConsumed = config.Retention != js_LimitsPolicy
        return state
    }

    func requireState() throws -> StreamState {
        guard let state = try state() else { throw missing }
        return state
    }

    /// Returns the state, after creating the stream on disk if it is missing.
    func ensure(_ spec: Spec) throws -> StreamState {
        var current = try state() ?? create(spec)
        // NATS before 2.9.15 lists a new stream just before it sets the creation time, whose change
        // would look like a replacement. A stream that an old cluster has updated never gets one.
        let deadline = ContinuousClock.now + Self.setupTimeout
        while current.created == 0, .now < deadline {
            nats_Sleep(Self.setupPollMs)
            current = try requireState()
        }
        return current
    }

    private func create(_ spec: Spec) throws -> StreamState {
        guard
            try create(spec, bytesMax: spec.bytesMax)
                || create(spec, bytesMax: spec.fallbackBytesMax)
        else { throw needsLimit }
        return try requireState()
    }

    /// Returns false if the account requires a limit.
    private func create(_ spec: Spec, bytesMax: Int64?) throws -> Bool {
        guard let subject = spec.subject else { throw missing }
        return try Arena.with { arena in
            var config = jsStreamConfig()
            jsStreamConfig_Init(&config)
            (config.Name, config.Replicas) = (arena.string(name), spec.replicas)
            if let bytesMax { (config.MaxBytes, config.Discard) = (bytesMax, js_DiscardNew) }
            let subjects: [UnsafePointer<CChar>?] = [arena.string(subject)]
            (config.Subjects, config.SubjectsLen) = (arena.array(subjects), 1)
            var code = jsErrCode(rawValue: 0)
            let status = js_AddStream(nil, connection.jetStream, &config, nil, &code)
            if code == JSStreamMaxBytesRequiredErr { return false }
            do {
                try connection.check(status)
            } catch {
                // Another client may have created the stream since `ensure` looked for it.
                let isConflict = code == JSStreamNameExistErr || code == JSStreamSubjectOverlapErr
                guard isConflict, try state() != nil else { throw error }
            }
            return true
        }
    }

    func purge(before sequence: UInt64) throws {
        guard sequence > 1 else { return }
        var options = jsOptions()
        jsOptions_Init(&options)
        options.Stream.Purge.Sequence = sequence
        try connection.check(js_PurgeStream(connection.jetStream, name, &options, nil))
    }

    /// Nil if the message was removed.
    func entry(_ sequence: UInt64) throws -> (message: Message, time: Int64)? {
        guard sequence > 0 else { return nil }
        var message: OpaquePointer?
        let status = js_GetMsg(&message, connection.jetStream, name, sequence, nil, nil)
        defer { natsMsg_Destroy(message) }
        if status == NATS_NOT_FOUND { return nil }
        try connection.check(status)
        return (Message(nats: message), natsMsg_GetTime(message))
    }

    /// Tests the permissions for operations such as `STREAM.PURGE`, without performing them.
    func probe(_ operations: String...) throws {
        for operation in operations { try connection.probe("$JS.API.\(operation).\(name)") }
    }
}
