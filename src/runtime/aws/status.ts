/** The HTTP statuses in the errors of the AWS SDK. It imports nothing, so a store can load it without the SDK. */

export const requestTimeoutStatus = 408
/** The server lacks a feature. Unlike other server errors, this one does not pass. */
export const notImplementedStatus = 501

/** @returns undefined if there was no response */
export const statusOf = (error: unknown): number | undefined =>
  (error as { readonly $metadata?: { readonly httpStatusCode?: number } } | undefined)?.$metadata?.httpStatusCode
