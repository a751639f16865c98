/**
 * S3's errors. Clients decide by the code whether to retry. Only codes in this table are sent.
 * Source  "Error responses" of the Amazon S3 API reference.
 */
export const s3Errors = {
  AccessControlListNotSupported: [400, "The bucket does not allow ACLs, because its ownership is BucketOwnerEnforced"],
  AccessDenied: [403, "Access Denied"],
  AccessForbidden: [403, "CORSResponse: This CORS request is not allowed"],
  AuthorizationHeaderMalformed: [400, "The authorization header is malformed"],
  AuthorizationQueryParametersError: [400, "Error parsing the query parameters for authentication"],
  BadDigest: [400, "The Content-MD5 or checksum value that you specified did not match what the server received"],
  BadRequest: [400, "Bad Request"],
  BucketAlreadyExists: [409, "The requested bucket name is not available. Select a different name"],
  BucketAlreadyOwnedByYou: [409, "Your previous request to create the named bucket succeeded and you already own it"],
  BucketNotEmpty: [409, "The bucket you tried to delete is not empty. Also old versions and delete markers count"],
  ConditionalRequestConflict: [409, "The object was changed by another request at the same time. Try again"],
  EntityTooLarge: [400, "Your proposed upload exceeds the maximum allowed object size"],
  EntityTooSmall: [400, "Your proposed upload is smaller than the minimum allowed object size"],
  ExpiredToken: [400, "The provided token has expired"],
  IncompleteBody: [400, "You did not provide the number of bytes specified by the Content-Length HTTP header"],
  InsufficientCapacity: [507, "The disks of the cluster are full. Delete something, or add a node"],
  InternalError: [500, "We encountered an internal error. Please try again"],
  InvalidAccessKeyId: [403, "The AWS Access Key Id you provided does not exist in our records"],
  InvalidArgument: [400, "Invalid Argument"],
  InvalidBucketAclWithObjectOwnership: [400, "A bucket with the ownership BucketOwnerEnforced must have a private ACL"],
  InvalidBucketName: [400, "The specified bucket is not valid"],
  InvalidBucketState: [409, "The request is not valid for the current state of the bucket"],
  InvalidDigest: [400, "The Content-MD5 you specified is not valid"],
  InvalidEncryptionAlgorithmError: [
    400,
    "The encryption request you specified is not valid. The valid value is AES256",
  ],
  InvalidPart: [400, "One or more of the specified parts could not be found, or its entity tag did not match"],
  InvalidPartOrder: [400, "The list of parts was not in ascending order. Parts must be ordered by part number"],
  InvalidRange: [416, "The requested range is not satisfiable"],
  InvalidRequest: [400, "Invalid Request"],
  InvalidRetentionPeriod: [400, "The default retention must be from 1 day to 100 years"],
  InvalidStorageClass: [400, "The storage class you specified is not valid"],
  InvalidTag: [400, "The tag provided was not a valid tag"],
  InvalidToken: [400, "The provided token is malformed or otherwise invalid"],
  InvalidURI: [400, "Couldn't parse the specified URI"],
  KeyTooLongError: [400, "Your key is too long"],
  MalformedACLError: [400, "The XML you provided was not well-formed or did not validate against our published schema"],
  MalformedPOSTRequest: [400, "The body of your POST request is not well-formed multipart/form-data"],
  MalformedPolicy: [400, "This policy contains invalid JSON"],
  MalformedTrailerError: [400, "The request contained trailing data that was not well-formed"],
  MalformedXML: [400, "The XML you provided was not well-formed or did not validate against our published schema"],
  MaxMessageLengthExceeded: [400, "Your request was too big"],
  MetadataTooLarge: [400, "Your metadata headers exceed the maximum allowed metadata size"],
  MethodNotAllowed: [405, "The specified method is not allowed against this resource"],
  MissingContentLength: [411, "You must provide the Content-Length HTTP header"],
  NoSuchBucket: [404, "The specified bucket does not exist"],
  NoSuchBucketPolicy: [404, "The bucket policy does not exist"],
  NoSuchCORSConfiguration: [404, "The CORS configuration does not exist"],
  NoSuchKey: [404, "The specified key does not exist"],
  NoSuchLifecycleConfiguration: [404, "The lifecycle configuration does not exist"],
  NoSuchObjectLockConfiguration: [404, "The version has no such retention or legal hold"],
  NoSuchPublicAccessBlockConfiguration: [404, "The bucket has no public access block"],
  NoSuchTagSet: [404, "The TagSet does not exist"],
  NoSuchUpload: [404, "The specified multipart upload does not exist. It may have been aborted or completed"],
  NoSuchVersion: [404, "The specified version does not exist"],
  NotImplemented: [501, "A header or query you provided implies functionality that is not implemented"],
  NotModified: [304, "Not Modified"],
  ObjectLockConfigurationNotFoundError: [404, "The bucket does not have object lock"],
  OwnershipControlsNotFoundError: [404, "The bucket has no ownership controls"],
  PreconditionFailed: [412, "At least one of the preconditions you specified did not hold"],
  QuotaExceeded: [403, "The quota of the bucket or folder is exceeded"],
  RequestTimeTooSkewed: [403, "The difference between the request time and the server's time is too large"],
  RequestTimeout: [400, "Your socket connection to the server was not read from or written to within the timeout"],
  ServerSideEncryptionConfigurationNotFoundError: [404, "The server side encryption configuration was not found"],
  ServiceUnavailable: [503, "The service is temporarily unavailable. Please retry"],
  SignatureDoesNotMatch: [403, "The request signature we calculated does not match the signature you provided"],
  SlowDown: [503, "Please reduce your request rate"],
  TooManyBuckets: [400, "You have attempted to create more buckets than allowed"],
  UnresolvableGrantByEmailAddress: [400, "Users have no email addresses. Use the name of the user as ID"],
  XAmzContentSHA256Mismatch: [400, "The provided 'x-amz-content-sha256' header does not match what was computed"],
} as const;

export type S3ErrorCode = keyof typeof s3Errors;

export class S3Error extends Error {
  readonly code: S3ErrorCode;
  /** Response headers, such as `x-amz-delete-marker`. */
  readonly headers: Readonly<Record<string, string>>;

  constructor(code: S3ErrorCode, message: string = s3Errors[code][1], headers: Readonly<Record<string, string>> = {}) {
    super(message);
    this.name = "S3Error";
    this.code = code;
    this.headers = headers;
  }

  get status(): number {
    return s3Errors[this.code][0];
  }
}
