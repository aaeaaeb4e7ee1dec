// Written by scripts/generate-protos.mjs.

export interface MasterKeyFile {
  readonly path: string
}

export interface AwsKms {
  readonly accessKey: string
  readonly secretAccessKey: string
}

export interface MasterKeyKms {
  readonly vendor: string
  readonly keyId: string
  readonly region: string
  readonly endpoint: string
  readonly awsKms: AwsKms | undefined
}

export interface MasterKey {
  readonly file: MasterKeyFile | undefined
  readonly kms: MasterKeyKms | undefined
}

export interface MetadataEntry {
  readonly key: string
  readonly value: Uint8Array
}

export interface EncryptedContent {
  readonly metadata: readonly MetadataEntry[]
  readonly content: Uint8Array
}

export interface PlainTextDataKey {

}

export interface MasterKeyBased {
  readonly dataKeyEncryptedContent: readonly EncryptedContent[]
}

export interface FileEncryptionInfo {
  readonly plainTextDataKey: PlainTextDataKey | undefined
  readonly masterKeyBased: MasterKeyBased | undefined
  readonly encryptionMethod: number
  readonly fileIv: Uint8Array
  readonly checksum: Uint8Array
}
