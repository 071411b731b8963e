// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Errors about identity files, which unlike records cannot be refetched from peers.
extension DataDirectory {
    func identityError(_ problem: String) -> DirectoryError {
        .unusable(
            "\(problem): restore the file from a backup of this server, or move \(path) aside and join with a new ticket (run: meshctl replace SITE/NODE --keys KEYS --out TICKET)"
        )
    }

    /// Runs `read`. If the file is missing or corrupt, the error names it and suggests a remedy.
    func decoding<T>(_ name: String, _ read: () throws -> T) throws -> T {
        let file = "\(path)/\(name)"
        do { return try read() } catch let error as DirectoryError {
            // Errors about owners and modes have their own remedies.
            guard access(file, F_OK) != 0, errno == ENOENT else { throw error }
            throw name == "seeds"
                ? DirectoryError.unusable(
                    "\(error): create it, empty or with one HOST:PORT per line")
                : identityError("\(error)")
        } catch {
            throw identityError("\(file) is corrupt (\(error))")
        }
    }
}
