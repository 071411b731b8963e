// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import Glibc
internal import MeshStore
internal import Synchronization

/// An SQLite VFS shim that writes a checksum into each page, and fails a read that does not match.
///
/// Row checksums do not protect indexes. One flipped bit in an index can hide many rows, and a
/// server that misses its own record would reuse its sequence number. `WALFrames` verifies the
/// write-ahead log. Files without a `PageMonitor` pass through unchanged.
///
/// Source: sqlite.org, "The OS Interface or VFS"; "The Checksum VFS Shim" is similar.
package enum PageLayer {
    /// The name of the underlying VFS.
    fileprivate static let belowName = Mutex("unix")

    /// Enables checksums for later connections to a file, for as long as the monitor is retained.
    ///
    /// - Throws: if the VFS could not be registered, or the path is invalid.
    static func watch(_ path: String) throws(StoreError) -> PageWatch {
        guard isRegistered, let full = fullPath(path) else {
            throw .unusable("SQLite cannot open \(path) with page checksums")
        }
        return PageWatch.watching(full)
    }

    /// Runs `body` with checksums written and verified for every connection to `path`.
    package static func withChecksums<T>(_ path: String, _ body: () throws -> T) throws -> T {
        try withExtendedLifetime(watch(path), body)
    }

    /// Whether a store in this process uses the file.
    static func isWatching(_ path: String) -> Bool {
        fullPath(path).flatMap(PageWatch.ofFile) != nil
    }

    /// Replaces the underlying VFS, for example with a simulated disk.
    package static func put(over name: String) {
        _ = isRegistered
        belowName.withLock { $0 = name }
    }

    private static func fullPath(_ path: String) -> String? {
        guard let below else { return nil }
        var full = [CChar](repeating: 0, count: Int(below.pointee.mxPathname) + 1)
        let code = below.pointee.xFullPathname?(below, path, Int32(full.count), &full)
        // The mask also accepts SQLITE_OK_SYMLINK.
        guard let code, code & 0xff == SQLITE_OK else { return nil }
        return full.withUnsafeBufferPointer { $0.baseAddress.map { String(cString: $0) } }
    }

    /// Reserves space for the checksum in each page of a new file. Call before the first write.
    static func reserve(_ connection: OpaquePointer?) {
        var count = Int32(PageSum.byteCount)
        sqlite3_file_control(connection, "main", SQLITE_FCNTL_RESERVE_BYTES, &count)
    }

    /// Whether the file's pages reserve that space. Without it, checksums would overwrite rows.
    static func hasRoom(_ connection: OpaquePointer?) -> Bool {
        var count: Int32 = -1
        sqlite3_file_control(connection, "main", SQLITE_FCNTL_RESERVE_BYTES, &count)
        return count == Int32(PageSum.byteCount)
    }

    /// A connection's main file, which is valid while the connection is open.
    static func databaseFile(of connection: OpaquePointer?) -> PageFile? {
        var file: UnsafeMutablePointer<sqlite3_file>?
        sqlite3_file_control(connection, "main", SQLITE_FCNTL_FILE_POINTER, &file)
        return UInt(bitPattern: file?.pointee.pMethods) == methods ? handle(file) : nil
    }

    private static let isRegistered: Bool = {
        let layer = UnsafeMutablePointer<sqlite3_vfs>.allocate(capacity: 1)
        layer.initialize(to: sqlite3_vfs())
        layer.pointee.iVersion = 2
        layer.pointee.szOsFile = Int32(MemoryLayout<OpenFile>.size)
        layer.pointee.mxPathname = below?.pointee.mxPathname ?? 512
        layer.pointee.zName = UnsafePointer(strdup("mesh-pages"))
        layer.pointee.xOpen = open
        setPathMethods(layer)
        return sqlite3_vfs_register(layer, 1) == SQLITE_OK
    }()

    fileprivate static let methods: UInt = {
        let methods = UnsafeMutablePointer<sqlite3_io_methods>.allocate(capacity: 1)
        methods.initialize(to: sqlite3_io_methods())
        // Version 3 adds memory mapping, which would bypass verification.
        methods.pointee.iVersion = 2
        setFileMethods(methods)
        setLockMethods(methods)
        return UInt(bitPattern: methods)
    }()
}

private var below: UnsafeMutablePointer<sqlite3_vfs>? {
    PageLayer.belowName.withLock { sqlite3_vfs_find($0) }
}

/// A C-style subclass of `sqlite3_file` that points to a retained `PageFile`.
private struct OpenFile {
    var base: sqlite3_file
    var handle: UnsafeMutableRawPointer?
}

private func handle(_ file: UnsafeMutablePointer<sqlite3_file>?) -> PageFile? {
    guard let file else { return nil }
    let raw = UnsafeMutableRawPointer(file).assumingMemoryBound(to: OpenFile.self).pointee.handle
    return raw.map { Unmanaged<PageFile>.fromOpaque($0).takeUnretainedValue() }
}

private func open(
    _ layer: UnsafeMutablePointer<sqlite3_vfs>?, _ name: UnsafePointer<CChar>?,
    file: UnsafeMutablePointer<sqlite3_file>?, flags: Int32, out: UnsafeMutablePointer<Int32>?
) -> Int32 {
    guard let file, let below else { return SQLITE_CANTOPEN }
    file.pointee.pMethods = nil
    let memory = UnsafeMutableRawPointer.allocate(
        byteCount: Int(below.pointee.szOsFile), alignment: 16)
    memory.initializeMemory(as: UInt8.self, repeating: 0, count: Int(below.pointee.szOsFile))
    let inner = memory.assumingMemoryBound(to: sqlite3_file.self)
    let code = below.pointee.xOpen?(below, name, inner, flags, out) ?? SQLITE_CANTOPEN
    guard code == SQLITE_OK else {
        if inner.pointee.pMethods != nil { _ = inner.pointee.pMethods.pointee.xClose?(inner) }
        memory.deallocate()
        return code
    }
    let handle = PageFile(
        inner, memory, kind: kind(name, flags), isReadOnly: flags & SQLITE_OPEN_READONLY != 0)
    let open = UnsafeMutableRawPointer(file).assumingMemoryBound(to: OpenFile.self)
    open.pointee.handle = Unmanaged.passRetained(handle).toOpaque()
    open.pointee.base.pMethods = UnsafePointer(bitPattern: PageLayer.methods)
    return SQLITE_OK
}

private func kind(_ name: UnsafePointer<CChar>?, _ flags: Int32) -> PageFile.Kind {
    guard let name, flags & (SQLITE_OPEN_MAIN_DB | SQLITE_OPEN_WAL) != 0,
        let watch = PageWatch.ofFile(String(cString: sqlite3_filename_database(name)))
    else { return .other }
    if flags & SQLITE_OPEN_MAIN_DB != 0 { return .pages(watch) }
    let index: WALIndex? = handle(sqlite3_database_file_object(name))?.index
    let frames = LogFrames(watch, index: index)
    index?.log = frames
    return .log(frames)
}

private func setPathMethods(_ layer: UnsafeMutablePointer<sqlite3_vfs>) {
    layer.pointee.xDelete = { _, name, syncs in
        below?.pointee.xDelete?(below, name, syncs) ?? SQLITE_IOERR
    }
    layer.pointee.xAccess = { _, name, flags, out in
        below?.pointee.xAccess?(below, name, flags, out) ?? SQLITE_IOERR
    }
    layer.pointee.xFullPathname = { _, name, count, out in
        below?.pointee.xFullPathname?(below, name, count, out) ?? SQLITE_CANTOPEN
    }
    layer.pointee.xRandomness = { _, count, out in
        below?.pointee.xRandomness?(below, count, out) ?? 0
    }
    layer.pointee.xSleep = { _, microseconds in
        below?.pointee.xSleep?(below, microseconds) ?? 0
    }
    layer.pointee.xCurrentTime = { _, out in
        below?.pointee.xCurrentTime?(below, out) ?? SQLITE_ERROR
    }
    layer.pointee.xCurrentTimeInt64 = { _, out in
        below?.pointee.xCurrentTimeInt64?(below, out) ?? SQLITE_ERROR
    }
    layer.pointee.xGetLastError = { _, count, out in
        below?.pointee.xGetLastError?(below, count, out) ?? 0
    }
}

private func setFileMethods(_ methods: UnsafeMutablePointer<sqlite3_io_methods>) {
    methods.pointee.xClose = { file in
        guard let file else { return SQLITE_OK }
        let open = UnsafeMutableRawPointer(file).assumingMemoryBound(to: OpenFile.self)
        guard let raw = open.pointee.handle else { return SQLITE_OK }
        open.pointee.handle = nil
        return Unmanaged<PageFile>.fromOpaque(raw).takeRetainedValue().close()
    }
    methods.pointee.xRead = { file, buffer, count, offset in
        guard let handle = handle(file), let buffer else { return SQLITE_IOERR }
        return handle.read(UnsafeMutableRawBufferPointer(start: buffer, count: Int(count)), offset)
    }
    methods.pointee.xWrite = { file, buffer, count, offset in
        guard let handle = handle(file), let buffer else { return SQLITE_IOERR }
        return handle.write(UnsafeRawBufferPointer(start: buffer, count: Int(count)), offset)
    }
    methods.pointee.xTruncate = { file, size in
        handle(file)?.truncate(to: size) ?? SQLITE_IOERR
    }
    methods.pointee.xSync = { file, flags in
        handle(file)?.sync(flags: flags) ?? SQLITE_IOERR
    }
    methods.pointee.xFileSize = { file, size in
        handle(file)?.below { $0.xFileSize?($1, size) } ?? SQLITE_IOERR
    }
    methods.pointee.xFileControl = { file, code, argument in
        handle(file)?.below { $0.xFileControl?($1, code, argument) } ?? SQLITE_NOTFOUND
    }
    methods.pointee.xSectorSize = { file in
        handle(file)?.below { $0.xSectorSize?($1) } ?? Int32(PageSum.pageByteCount)
    }
    methods.pointee.xDeviceCharacteristics = { file in
        guard let handle = handle(file) else { return 0 }
        if handle.isImmutable { return SQLITE_IOCAP_IMMUTABLE }
        return handle.below { $0.xDeviceCharacteristics?($1) } ?? 0
    }
}

private func setLockMethods(_ methods: UnsafeMutablePointer<sqlite3_io_methods>) {
    methods.pointee.xLock = { file, level in
        handle(file)?.below { $0.xLock?($1, level) } ?? SQLITE_IOERR
    }
    methods.pointee.xUnlock = { file, level in
        handle(file)?.below { $0.xUnlock?($1, level) } ?? SQLITE_IOERR
    }
    methods.pointee.xCheckReservedLock = { file, out in
        handle(file)?.below { $0.xCheckReservedLock?($1, out) } ?? SQLITE_IOERR
    }
    methods.pointee.xShmMap = { file, index, size, extends, out in
        guard let handle = handle(file) else { return SQLITE_IOERR }
        if handle.index.mode == .unshared {
            out?.pointee = handle.index.region(Int(index), size: Int(size))
            return SQLITE_OK
        }
        let code: Int32? = handle.below { $0.xShmMap?($1, index, size, extends, out) }
        if index == 0, code == SQLITE_OK { handle.index.header = UnsafeRawPointer(out?.pointee) }
        return code ?? SQLITE_IOERR
    }
    methods.pointee.xShmLock = { file, offset, count, flags in
        guard let handle = handle(file) else { return SQLITE_IOERR }
        return handle.index.lock(offset..<offset + count, flags: flags) {
            handle.below { $0.xShmLock?($1, offset, count, flags) } ?? SQLITE_IOERR
        }
    }
    methods.pointee.xShmBarrier = { file in
        _ = handle(file)?.below { methods, inner in
            methods.xShmBarrier?(inner)
            return SQLITE_OK
        }
    }
    methods.pointee.xShmUnmap = { file, deletes in
        handle(file)?.index.unmap()
        return handle(file)?.below { $0.xShmUnmap?($1, deletes) } ?? SQLITE_IOERR
    }
}
