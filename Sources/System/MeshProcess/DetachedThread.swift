// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshBasics

/// A thread for work that blocks indefinitely, and would otherwise occupy a worker of a pool.
package final class DetachedThread {
    private let body: @Sendable () -> Void

    private init(body: @escaping @Sendable () -> Void) { self.body = body }

    package static func start(_ body: @escaping @Sendable () -> Void) throws {
        let context = Unmanaged.passRetained(DetachedThread(body: body))
        var thread = pthread_t()
        let code: CInt = pthread_create(
            &thread, nil,
            { context in
                guard let context else { return nil }
                Unmanaged<DetachedThread>.fromOpaque(context).takeRetainedValue().body()
                return nil
            }, context.toOpaque())
        guard code == 0 else {
            context.release()
            throw SystemError("cannot start a thread", code: code)
        }
        pthread_detach(thread)
    }
}
