// SPDX-License-Identifier: Apache-2.0

/// The media types of file name extensions. They are built in, so that every server gives the same.
package enum FileMediaType {
    package static func of(_ path: String) -> String? {
        guard let dot = path.lastIndex(of: ".") else { return nil }
        let suffix = path[dot...].dropFirst().lowercased()
        return text[suffix].map { $0 + "; charset=utf-8" } ?? other[suffix]
    }

    private static let text = [
        "html": "text/html", "htm": "text/html", "css": "text/css", "js": "text/javascript",
        "mjs": "text/javascript", "cjs": "text/javascript", "txt": "text/plain", "csv": "text/csv",
        "tsv": "text/tab-separated-values", "md": "text/markdown", "vtt": "text/vtt",
        "ics": "text/calendar", "vcf": "text/vcard",
    ]

    private static let other = [
        // Documents and data
        "json": "application/json", "map": "application/json",
        "webmanifest": "application/manifest+json", "jsonld": "application/ld+json",
        "geojson": "application/geo+json", "ndjson": "application/x-ndjson",
        "xml": "application/xml", "xhtml": "application/xhtml+xml", "rss": "application/rss+xml",
        "atom": "application/atom+xml", "yaml": "application/yaml", "yml": "application/yaml",
        "wasm": "application/wasm", "pdf": "application/pdf", "rtf": "application/rtf",
        "epub": "application/epub+zip", "doc": "application/msword",
        "xls": "application/vnd.ms-excel", "ppt": "application/vnd.ms-powerpoint",
        "docx": "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
        "xlsx": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
        "pptx": "application/vnd.openxmlformats-officedocument.presentationml.presentation",
        "odt": "application/vnd.oasis.opendocument.text",
        "ods": "application/vnd.oasis.opendocument.spreadsheet",
        "odp": "application/vnd.oasis.opendocument.presentation",
        // Images and models
        "svg": "image/svg+xml", "png": "image/png", "apng": "image/apng", "jpg": "image/jpeg",
        "jpeg": "image/jpeg", "jfif": "image/jpeg", "gif": "image/gif", "webp": "image/webp",
        "avif": "image/avif", "jxl": "image/jxl", "heic": "image/heic", "heif": "image/heif",
        "bmp": "image/bmp", "tif": "image/tiff", "tiff": "image/tiff",
        "ico": "image/vnd.microsoft.icon", "gltf": "model/gltf+json", "glb": "model/gltf-binary",
        "usdz": "model/vnd.usdz+zip",
        // Video
        "mp4": "video/mp4", "m4v": "video/mp4", "m4s": "video/iso.segment", "webm": "video/webm",
        "mov": "video/quicktime", "mkv": "video/x-matroska", "ogv": "video/ogg",
        "avi": "video/x-msvideo", "wmv": "video/x-ms-wmv", "mpg": "video/mpeg",
        "mpeg": "video/mpeg", "ts": "video/mp2t", "3gp": "video/3gpp",
        "m3u8": "application/vnd.apple.mpegurl", "mpd": "application/dash+xml",
        "srt": "application/x-subrip",
        // Audio
        "mp3": "audio/mpeg", "m4a": "audio/mp4", "aac": "audio/aac", "ogg": "audio/ogg",
        "oga": "audio/ogg", "opus": "audio/ogg", "flac": "audio/flac", "wav": "audio/wav",
        "weba": "audio/webm", "m3u": "audio/mpegurl",
        // Fonts
        "woff": "font/woff", "woff2": "font/woff2", "ttf": "font/ttf", "otf": "font/otf",
        "ttc": "font/collection", "eot": "application/vnd.ms-fontobject",
        // Archives and programs
        "zip": "application/zip", "gz": "application/gzip", "tgz": "application/gzip",
        "zst": "application/zstd", "xz": "application/x-xz", "7z": "application/x-7z-compressed",
        "tar": "application/x-tar", "jar": "application/java-archive",
        "deb": "application/vnd.debian.binary-package",
        "apk": "application/vnd.android.package-archive", "bin": "application/octet-stream",
    ]
}
