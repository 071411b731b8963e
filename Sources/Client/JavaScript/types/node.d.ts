// SPDX-License-Identifier: Apache-2.0
// The parts of Node that the package uses, so that checking it needs no @types/node.

declare module 'node:buffer' {
  const Buffer: {
    from(data: string | ArrayBuffer, encoding?: 'base64'):
      Uint8Array & { toString(encoding: 'base64'): string };
  };
}

declare module 'node:crypto' {
  const webcrypto: Crypto;
  function randomUUID(): string;
}

declare module 'node:path' {
  function dirname(path: string): string;
  function join(...parts: string[]): string;
  function resolve(...parts: string[]): string;
}

declare module 'node:fs/promises' {
  interface FileHandle {
    writeFile(content: Uint8Array): Promise<void>;
    sync(): Promise<void>;
    close(): Promise<void>;
  }
  function mkdir(path: string, how: { recursive: true; mode: number }): Promise<string | undefined>;
  function open(path: string, flags: string): Promise<FileHandle>;
  function readdir(path: string): Promise<string[]>;
  function readFile(path: string, encoding: 'utf8'): Promise<string>;
  function rename(from: string, to: string): Promise<void>;
  function rm(path: string, how: { force: true; recursive?: true }): Promise<void>;
  function stat(path: string): Promise<{ mtimeMs: number; size: number }>;
}
