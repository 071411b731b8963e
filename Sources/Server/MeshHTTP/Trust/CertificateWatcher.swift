// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Mesh
internal import MeshTLS
internal import MeshX509

/// Publishes the API's certificate to the mesh, applies its renewals, and reports its expiry.
struct CertificateWatcher: Sendable {
    private static let interval: Duration = .seconds(5)

    let directory: TLSDirectory
    let monitor: HealthMonitor
    let logger: Logger

    /// Runs until the task is cancelled. Blocks on the disk.
    func run(_ initial: RenewableTLS, on clock: any NodeClock) async {
        var renewable: RenewableTLS = initial
        var logged: Set<String> = []
        while !Task.isCancelled {
            let failures: Set<String> = await update(&renewable)
            for failure in failures.subtracting(logged) where !Task.isCancelled {
                logger.log(.renewalFailed, "\(failure)")
            }
            logged = failures
            try? await clock.sleep(for: Self.interval, tolerance: .seconds(1))
        }
    }

    /// Ends the renewals of a server that no longer uses TLS.
    func withdraw() async {
        do { try await directory.own.publish(nil) } catch {
            logger.log(.renewalFailed, "Cannot withdraw a published TLS certificate: \(error)")
        }
    }

    /// Returns the failures. No step is skipped because an earlier one has failed.
    private func update(_ renewable: inout RenewableTLS) async -> Set<String> {
        var failures: Set<String> = []
        let tls: ServerTLS = renewable.tls
        tls.reloadIfChanged()
        do {
            let installed = try X509Certificate(der: tls.certificates.installed)
            for bytes in try directory.own.renewals(of: installed.fingerprint) {
                do { try renewable.consider(bytes, of: installed, now: directory.now) } catch {
                    failures.insert("Rejected a TLS renewal: \(error)")
                }
            }
        } catch { failures.insert("Cannot read the TLS renewals: \(error)") }
        monitor.record(certificateExpiry: UInt64(clamping: tls.expiry))
        do { try renewable.save() } catch {
            failures.insert("Cannot save the TLS renewal: \(error)")
        }
        let (installed, renewed) = tls.certificates
        do { try await directory.own.publish(installed + (renewed ?? [])) } catch {
            failures.insert("Cannot publish the TLS certificate: \(error)")
        }
        return failures
    }
}
